// Runs one job, which reads the statistics; see TestLeaseOnQuietQueue.

import { connect } from "./mosaik.mjs";

const queue = connect().queue("quiet");
const stop = new AbortController();
console.log("waiting");
await queue.work(() => queue.stats().then(() => stop.abort()), { lease: 6000, signal: stop.signal });
