// Waits for a job with 40 concurrent polls, and then with one.

import { connect } from "./mosaik.mjs";

const queue = connect().queue("idle");
const poll = (ms) => queue.work(() => {}, { signal: AbortSignal.timeout(ms) });
await queue.stats();
console.log(String((await Promise.all(Array.from({ length: 40 }, () => poll(3000)))).length));
await poll(1000);
console.log("done");
