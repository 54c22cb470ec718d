// Checks the last error of jobs and log items. With the argument "traceback", it also checks that field.
import assert from "node:assert/strict";
import { connect } from "./mosaik.mjs";
import { all, waitUntil } from "./support.mjs";

const part = process.argv[2];
const messages = ["primary", "two\n\n  lines\n", "x".repeat(1000), "exit 1\n    at main (tool.js:1:2)"];
const net = connect();
await net.createCollection("queue", part);
await net.createCollection("log", part + "-log");
const [queue, log] = [net.queue(part), net.log(part + "-log")];
const workers = log.workers("workers");
const reports = [];

function charge(job) {
  if (job.attempt === 2) reports.push(job);
  throw new RangeError(job.value);
}

const stop = new AbortController();
await log.appendBatch(messages);
const pools = [];
for (const source of [queue, workers]) {
  await source.setPolicy({ maxAttempts: 2, backoff: 10 });
  pools.push(source.runPool(charge, { signal: stop.signal }));
}
for (const value of messages) await queue.result(await queue.push(value)).catch((e) => reports.push({ ...e, value }));
await waitUntil(async () => (await all(workers.failed())).length === messages.length);
stop.abort();
await Promise.all(pools);

reports.push(...(await all(queue.items())), ...(await all(workers.failed())));
assert.equal(reports.length, 5 * messages.length);
for (const report of reports) {
  assert.equal(report.lastError ?? report.last_error, "RangeError: " + report.value);
  if (part === "traceback" && report.value.length < 1000) assert.match(report.traceback, /^ +at \S*charge/);
}
