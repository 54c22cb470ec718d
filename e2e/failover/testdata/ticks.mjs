// The Node.js process pool and its handler; see pools_test.go. The argument is the path of the client.

import { writeSync } from "node:fs";

export default function handle(job) {
  const fault = job.attempt === 1 ? Math.floor(16 * Math.random()) : undefined;
  writeSync(1, `${job.key} ${process.pid}\n`);
  if (fault === 0) process.kill(process.pid, "SIGKILL");
  if (fault === 1) process.exit(2);
  if (fault === 2) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  if (fault === 3) for (const until = performance.now() + 200; performance.now() < until; );
}

if (process.argv[2]) {
  const { connect } = await import(process.argv[2]);
  const options = { processes: 3, timeout: 2000, lease: 10_000, maxJobsPerChild: 20 };
  await connect().queue("ticks").runPool(new URL(import.meta.url), options);
}
