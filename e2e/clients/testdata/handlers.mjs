// Tests of the outcomes of handlers: handlers.mjs SCENARIO. The module is also the handler of the child processes.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { format } from "node:util";
import { connect, Snooze } from "./mosaik.mjs";
import { aborted, equal, fails, waitUntil } from "./support.mjs";

const net = connect();
const scenario = process.argv[2];
const queue = net.queue(scenario ?? "unused");
const self = new URL(import.meta.url);
const read = (path) => readFileSync(path, "utf8");
const logged = [];
console.error = (...args) => logged.push(format(...args));

function* generator() {}
function raise(error) {
  throw error;
}
const startDetached = (job) =>
  writeFileSync(job.key, `${spawn("sleep", ["60"], { detached: true, stdio: "ignore" }).pid}`);
function hasEnded(pid) {
  try {
    return read(`/proc/${pid}/stat`).includes(") Z");
  } catch {
    return true;
  }
}

// Each entry has a handler, and a pattern for its job's error or result.
const anywhere = {
  traced: [
    function sendMail() {
      throw new Error("two\nlines", { cause: new RangeError("inner") });
    },
    /^Error: two\nlines\n +at \S*sendMail[^]*\ncaused by RangeError: inner\n/,
  ],
  aggregate: [() => Promise.any([Promise.reject(new RangeError("inner"))]), /\ncaused by RangeError: inner/],
  large: [() => raise(new Error("€".repeat(1025))), /^Error: €{338}\.\.\.$/],
  generator: [generator, /returned a generator/],
  bare: [() => raise(Object.create(null)), /without a string form/],
  getter: [() => raise(Object.defineProperty(new Error("odd"), "cause", { get: () => raise(null) })), /odd/],
  toJSON: [() => ({ toJSON: () => raise(null) }), /result.*null/],
  unnamed: [(job) => job.step(queue), /^TypeError: .*the name must/],
  swapped: [(job) => job.step("fee", queue), /^TypeError: .*swapped/],
  target: [(job) => job.step("fees", "fee"), /^TypeError: .*the target must/],
  snooze: [() => raise(new Snooze(NaN)), /NaN/],
};
let previous;
const inChild = {
  ...anywhere,
  message: [(job) => ((previous = job), process.send({ value: "wrong" }), "own"), /^own$/],
  stale: [() => previous.doneAndEnqueue([], { result: "wrong" }), /needs a running handler/],
  flags: [() => `${process.execArgv.length}`, /^0$/],
  stray: [() => void Promise.reject(new Error("forgotten")), /uncaught exception: Error: forgotten\n +at /],
  exit: [(job) => (startDetached(job), process.exit(2)), /code 2$/],
};
export default (job) => (job.key === "hang" ? new Promise(() => startDetached(job)) : inChild[job.key][0](job));

/** Run a pool until the jobs have finished, and return their statuses. */
async function run(keys, handler, options, { source = queue, until } = {}) {
  for (const key of keys) await queue.push(0, { key });
  const stop = new AbortController();
  const pool = source.runPool(handler, { ...options, signal: stop.signal });
  await (until ? waitUntil(until) : Promise.allSettled(keys.map((key) => queue.result(key))));
  stop.abort();
  await pool;
  return Promise.all(keys.map((key) => queue.status(key)));
}

async function checkOutcomes(table, handler, options) {
  const statuses = await run(Object.keys(table), handler, options);
  for (const [i, [key, [, pattern]]] of Object.entries(table).entries()) {
    const { result, last_error: message, traceback } = statuses[i];
    assert.match(result ?? (traceback ? `${message}\n${traceback}` : message), pattern);
    assert.doesNotMatch(message ?? "", /\n +at /);
    equal(
      logged.some((line) => line.startsWith(key === "snooze" ? "snoozing" : `the job ${key} failed`)),
      statuses[i].state === "failed",
      key,
    );
  }
}

const scenarios = {
  async misuse() {
    for (const handler of [generator, async function* () {}, generator.bind(null), class {}]) {
      await fails("invalid_argument", "none", "handler", () => queue.runPool(handler));
      await fails("invalid_argument", "none", "handler", () => net.serve("f", handler));
      await fails("invalid_argument", "none", "handler", () => net.log("l").cursor("c").run(handler));
    }
    await assert.rejects(
      queue.runPool("data:text/javascript,export default function*(){}", { processes: 1 }),
      /generator function/,
    );
    await assert.rejects(queue.runPool(self, { processes: 1, onChildExit() {} }), /export it/);
    await assert.rejects(async () => queue.push(1, { jobId: "a", delay: 1 }), { field: "jobId" });
    await assert.rejects(
      queue.runPool(() => {}, { concurrency: 8 }),
      { field: "concurrency" },
    );
  },

  async inline() {
    const [original, workers] = [fetch, new Set()];
    globalThis.fetch = (url, request) => {
      if (/\/(take|batch)\?/.test(url)) workers.add(request.headers["Mosaik-Worker"]);
      return original(url, request);
    };
    await checkOutcomes(anywhere, (job) => anywhere[job.key][0](job));
    const [keys, shared] = [[..."abcdefghijklmnop"], {}];
    const reuse = (job) =>
      new Promise((resolve) => setImmediate(() => resolve(Object.assign(shared, { key: job.key }))));
    equal(
      (await run(keys, reuse, { workers: 4 })).map((status) => status.result.key),
      keys,
    );
    equal([...workers], [`${hostname()}:${process.pid}`]);
  },

  async children() {
    await checkOutcomes(inChild, self, { processes: 1 });
    await run(["hang"], self, { processes: 1, gracePeriod: 0 }, { until: () => existsSync("hang") && read("hang") });
    await waitUntil(() => ["exit", "hang"].map(read).every(hasEnded));
  },

  async lifecycle() {
    writeFileSync(
      "compiled.cjs",
      `const events = [];
      const note = (event) => () => new Promise(setImmediate).then(() => events.push(event));
      setInterval(() => {}, 1000);
      process.on("exit", () => require("fs").appendFileSync("events", events + ";"));
      Object.assign(exports, { default: note("job"), onChildStart: note("start"), onChildExit: note("exit") });`,
    );
    await run([..."abc"], "compiled.cjs", { processes: 1, maxJobsPerChild: 2 });
    equal(read("events"), "start,job,job,exit;start,job,exit;");
  },

  // Bundlers insert calls of their helpers into functions.
  async rewritten() {
    writeFileSync(
      "bundle.mjs",
      read("mosaik.mjs").replace(/^function .*\) \{$/gm, "$& helper();") + "function helper() {}",
    );
    const source = (await import("./bundle.mjs")).connect().queue(scenario);
    equal((await run(["message"], self, { processes: 1 }, { source }))[0].result, "own");
  },

  async late() {
    await queue.setPolicy({ maxAttempts: 2, backoff: 1, resultTTL: 600_000 });
    const handler = (job) => waitUntil(() => logged.length > 0).then(() => job.attempt);
    equal((await run(["a"], handler, { timeout: 1 }))[0].result, 1);
  },

  // The request to complete the job would outlast the test.
  async silence() {
    const stop = new AbortController();
    const handler = () => {
      globalThis.fetch = (_, { signal }) => (stop.abort(), aborted(signal));
    };
    await queue.push(0);
    await connect(undefined, { timeout: 3_600_000 })
      .queue(scenario)
      .runPool(handler, { gracePeriod: 100, signal: stop.signal });
  },
};
if (scenario) {
  await net.createCollection("queue", scenario, { policy: { maxAttempts: 1, resultTTL: 600_000 } });
  await scenarios[scenario]();
}
