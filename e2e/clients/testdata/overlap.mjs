// Runs 100 jobs that sleep for their value in milliseconds. Prints the numbers of attempts and completed jobs.

import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "./mosaik.mjs";

const queue = connect().queue("naps");
const stop = new AbortController();
let started = 0;
const nap = async (job) => {
  started++;
  if (started === 100) stop.abort();
  await sleep(job.value);
};
await queue.runPool(nap, { workers: 8, signal: stop.signal });
console.log(`${started} ${(await queue.stats()).completed}`);
