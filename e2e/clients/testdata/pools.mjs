// Tests of handlers that misbehave: pools.mjs SCENARIO. The module is also the handler of the child processes.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { connect, PermanentError } from "./mosaik.mjs";
import { all, equal, fails, waitUntil } from "./support.mjs";

const net = connect();
const scenario = process.argv[2];
const self = new URL(import.meta.url);
const block = (/** @type {number} */ time) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, time);

/** Record the process, and do what the job's value says. @param {any} job */
export default async function handle(job) {
  const { key, value } = job;
  if (value === "forever") appendFileSync("runs", `grandchild ${spawn("sleep", ["600"]).pid}\n`);
  appendFileSync("runs", `${value} ${process.pid}\n`);
  if (value === "exit") process.exit(2);
  if (value === "crash") process.kill(process.pid, "SIGKILL");
  if (value === "hang") await new Promise(() => {});
  if (value === "block") block(4000);
  if (value === "forever") block(Infinity);
  if (value === "permanent") throw new PermanentError("no such user");
  if (value === "chain") await job.doneAndEnqueue([{ value: "answer", key: "next" }], { result: "chained" });
  return value === "answer" ? [{ toJSON: () => key }, 10n ** 30n] : () => "not JSON";
}

/** Return the pid of each run. @param {string} value */
const runs = (value) =>
  (existsSync("runs") ? readFileSync("runs", "utf8").split("\n") : [])
    .filter((line) => line.startsWith(value + " "))
    .map((line) => Number(line.split(" ")[1]));

/** @param {number} pid */
function hasEnded(pid) {
  try {
    return readFileSync(`/proc/${pid}/stat`, "utf8").includes(") Z");
  } catch {
    return true;
  }
}

/** @param {...string} values */
async function newQueue(...values) {
  await net.createCollection("queue", "js-" + scenario, { policy: { maxAttempts: 1 } });
  const queue = net.queue("js-" + scenario);
  for (const value of values) await queue.push(value);
  return queue;
}

/** Run a pool until only dead letters remain, and return their errors. @param {any} queue @param {any} options */
async function runUntilEmpty(queue, options) {
  const stop = new AbortController();
  const pool = queue.runPool(options.processes ? self : handle, { ...options, gracePeriod: 100, signal: stop.signal });
  await waitUntil(async () => (await all(queue.items())).every((job) => job.state === "failed"));
  stop.abort();
  await pool;
  return Object.fromEntries((await all(queue.items())).map((job) => [job.value, job.last_error]));
}

/** @type {Record<string, () => Promise<unknown>>} */
const scenarios = {
  async threads() {
    const errors = await runUntilEmpty(await newQueue("hang", "good"), { workers: 2, timeout: 200 });
    equal(Object.keys(errors), ["hang"]);
    assert.match(errors.hang, /ignored its timeout of 200 ms/);
  },

  async processes() {
    const queue = await newQueue("block", "exit", "crash", "permanent", "good");
    await fails("invalid_argument", "none", "handler", () => queue.runPool("missing.mjs", { processes: 1 }));
    // A short timeout could expire on a busy host.
    await runUntilEmpty(queue, { processes: 3, lease: 3000, timeout: 3_600_000 });
    await queue.push("hang");
    await queue.push("hang"); // It needs a replacement for the killed child.
    equal(await runUntilEmpty(queue, { processes: 1, timeout: 1000 }), {
      exit: "Error: the handler's process exited with code 2",
      crash: "Error: the handler's process was killed by SIGKILL",
      hang: "MosaikError: the handler exceeded its timeout of 1000 ms",
      permanent: "PermanentError: no such user",
    });
    equal([runs("block").length, (await queue.stats()).completed], [1, 2]);
    assert([...runs("hang"), ...runs("good")].every(hasEnded));
  },

  async recycling() {
    equal(await runUntilEmpty(await newQueue(...Array(6).fill("good")), { processes: 1, maxJobsPerChild: 2 }), {});
    equal([runs("good").length, new Set(runs("good")).size], [6, 3]);
  },

  async backlog() {
    const queue = await newQueue(...Array(200).fill("good"));
    equal(await runUntilEmpty(queue, { workers: 100 }), {});
    equal([runs("good").length, (await queue.stats()).completed], [200, 200]);
  },

  async results() {
    const queue = await newQueue();
    await queue.setPolicy({ resultTTL: 600_000 });
    const keys = await Promise.all(["chain", "good", ...Array(10).fill("answer")].map((value) => queue.push(value)));
    assert.match((await runUntilEmpty(queue, { processes: 2 })).good, /not JSON/);
    equal(await queue.result(keys[0]), "chained");
    for (const key of ["next", ...keys.slice(2)]) equal(await queue.result(key), [key, 10n ** 30n]);
  },

  async orphans() {
    await newQueue("forever");
    const parent = spawn(process.execPath, ["pools.mjs", "parent"], { stdio: "inherit" });
    await waitUntil(() => runs("forever").length > 0).finally(() => parent.kill("SIGKILL"));
    await waitUntil(() => [...runs("forever"), ...runs("grandchild")].every(hasEnded));
  },

  parent: () => net.queue("js-orphans").runPool(self, { processes: 1 }),
};
if (scenario) await scenarios[scenario]();
