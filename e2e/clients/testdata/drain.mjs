// The worker of drain_test.go. Its function sleeps for the given number of seconds.
import { setTimeout } from "node:timers/promises";
import { connect } from "./mosaik.mjs";

const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());
await connect().serve(
  "sleep",
  (seconds, { signal }) => {
    console.log("started");
    return setTimeout(seconds * 1000, seconds, { signal });
  },
  { gracePeriod: 100, signal: stop.signal },
);
