// Takes a job or a lock: lease.mjs job|lock SECONDS. It then prints "held" or "lost" for each line of input.
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { connect } from "./mosaik.mjs";

const net = connect(),
  lease = 1000 * Number(process.argv[3]),
  stop = new AbortController();

/** @param {string} name @param {AbortSignal} signal */
async function work(name, signal) {
  stop.abort(); // A stopped worker keeps its current job.
  console.log("started", name);
  for await (const _ of createInterface({ input: process.stdin })) {
    await setTimeout(1); // Timers that are due run first.
    console.log(signal.aborted ? "lost" : "held");
  }
}

try {
  if (process.argv[2] === "job")
    await net.queue("jobs").work((job) => work(job.key, job.signal), { lease, signal: stop.signal });
  else await net.lock("nightly", (held) => work("nightly", held.signal), { wait: 0, lease });
} catch (e) {
  console.log(e.code);
}
