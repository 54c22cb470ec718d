// Runs 20 items of a worker group at once, so that no job finishes before the last one has started.

import { connect } from "./mosaik.mjs";
import { aborted } from "./support.mjs";

const [started, stop] = [new Set(), new AbortController()];
const stopped = aborted(stop.signal).catch(() => {});

async function handle(job) {
  if (started.add(job.key).size === 20) stop.abort();
  await stopped;
}

await connect().log("items").workers("w").runPool(handle, { workers: 20, lease: 4000, signal: stop.signal });
