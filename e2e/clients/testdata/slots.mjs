// Overwrites a key and completes jobs, in two concurrent loops.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { connect } from "./mosaik.mjs";

const net = connect();
const [texts, jobs] = [net.map("texts"), net.queue("jobs")];
const waiting = new Map();
const stop = new AbortController();
const worker = jobs.work((job) => waiting.get(job.value)(), { signal: stop.signal });

/** @param {string} key */
async function run(key) {
  for (let i = 0; i < 30; i++) {
    const value = randomBytes(5000).toString("hex");
    await connect().map("texts").put(key, value);
    assert.equal(await texts.get(key), value);
    const completed = new Promise((resolve) => waiting.set(value, resolve));
    await jobs.push(value);
    await completed;
  }
}

await Promise.all(["a", "b"].map(run));
stop.abort();
await worker;
