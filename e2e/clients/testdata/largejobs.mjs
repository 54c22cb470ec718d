// The client of TestLargeJobs.
import { connect } from "./mosaik.mjs";
import { equal } from "./support.mjs";

const attempts = [];
const stop = new AbortController();
const handle = (job) => {
  attempts.push(job.attempt);
  if (attempts.length === 8) stop.abort();
};
await connect().queue("large").runPool(handle, { workers: 8, lease: 12_000, signal: stop.signal });
equal(attempts, Array(8).fill(1));
