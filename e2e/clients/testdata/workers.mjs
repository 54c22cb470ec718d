// Processes an ordered worker group until it has no lag.
// Prints the numbers of failed attempts, of successes, and of the items that warnings report as lost.

import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "./mosaik.mjs";
import { equal } from "./support.mjs";

const group = connect().log("items").workers("w", { orderBy: "Key", skipTrimmed: true });
const stop = new AbortController();
const [attempts, finished] = [[], []];
let lost = 0;
console.warn = console.error = (text) => (lost += Number(/has removed (\d+) unread items/.exec(text)?.[1] ?? 0));

async function handle(job) {
  attempts.push(job.key);
  if (job.key % 100 === 0 && job.attempt === 1) throw new Error("the first attempt fails");
  await sleep(job.key % 3);
  finished.push(job.key);
}

await group.setPolicy({ backoff: 1 });
const pool = group.runPool(handle, { workers: 50, lease: 3_600_000, signal: stop.signal });
while ((await group.info()).lag) await sleep(50);
stop.abort();
await pool;
for (let key = 0; key < 100; key++) {
  const offsets = finished.filter((offset) => offset % 100 === key);
  equal(
    offsets,
    [...offsets].sort((a, b) => a - b),
  );
}
console.log(`${attempts.length - finished.length} ${finished.length} ${lost}`);
