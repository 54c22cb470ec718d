// The clock, the checks and the actors of the model. model_linux_test.go generates its plan. Times are in milliseconds.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, hasCode } from "./mosaik.mjs";

export { sleep };
export const plan = JSON.parse(process.argv[2]);

export const hour = 3_600_000; // the duration of leases, so that a leaked lease never expires
export const tick = 100;
export const releaseTime = 2000; // rule 3
export const stopTime = 3000; // rule 4
export const callTime = 5000; // for rule 2; a waiter beyond the limit of long polls checks its object every 3 s

// With this timeout, a call that waits for an unrelated call misses its limit by far.
export const net = connect(undefined, { timeout: 120_000 });
// See modelProxy for what happens to the requests of this client.
export const proxied = connect(plan.proxy, { timeout: 120_000 });
export const data = net.map("data");

const requests = new Map();
createInterface({ input: process.stdin }).on("line", (line) => requests.get(line)());

/** The connection to the Go test. now is a time that excludes the delays of a busy host. */
export const driver = {
  now: 0,
  ask(request) {
    console.log(request);
    return new Promise((resolve) => requests.set(request, resolve));
  },
  async run() {
    for (; ; this.now += tick) await this.ask("tick");
  },
  sleep(time) {
    const end = this.now + time;
    return until(() => this.now >= end);
  },
};

export function log(text) {
  console.log(`${(driver.now / 1000).toFixed(1)} s (${(performance.now() / 1000).toFixed(3)} s real): ${text}`);
}

/** Ends a step after its violation was reported. */
export class Violation extends Error {}

export function check(condition, rule, problem) {
  if (condition) return;
  log(`VIOLATION of ${rule}: ${problem}`);
  throw new Violation();
}

export async function until(condition) {
  while (!condition()) await sleep(10);
}

/** Return the result of a promise, and call inspect in each tick until then. */
async function watch(promise, inspect) {
  const settled = Promise.allSettled([promise]);
  while (!(await Promise.race([settled, sleep(tick)]))) inspect();
  return promise;
}

/** Return the result of a promise, and report a violation if it takes too long. */
export function within(limit, rule, what, promise) {
  const deadline = driver.now + limit + tick;
  return watch(promise, () => check(driver.now <= deadline, rule, `${what} did not end within ${limit} ms`));
}

export const promptly = (what, promise) => within(callTime, "rule 2", what, promise);

/** Check rule 3. Only a probe that starts after the limit can fail. */
export async function released(what, since, isFree) {
  for (; ; await sleep(50)) {
    const late = driver.now > since + releaseTime + tick;
    if (await promptly(`the probe of ${what}`, isFree())) return;
    check(!late, "rule 3", `${what} is still held ${releaseTime} ms after its holder or waiter has left`);
  }
}

/** Return false if an attempt to get a lock or a cursor has found a holder. */
export const entered = (attempt) =>
  attempt.then(
    () => true,
    (e) => (hasCode(e, "aborted") ? false : Promise.reject(e)),
  );

/** Wait like a handler that passes its signal on. */
export const untilAborted = (signal) => sleep(hour, undefined, { signal });

/** Each write adds 1 to its own key, so a repetition leaves a larger value. */
export const ledger = {
  prefix: `${plan.seed}/writes/`,
  acknowledged: new Set(),
  count: 0,
  newKey() {
    return this.prefix + this.count++;
  },
  async write({ signal, target = data, key = this.newKey() } = {}) {
    await target.add(key, 1, { signal });
    this.acknowledged.add(key);
    return key;
  },
  async verify() {
    const [lost, repeated] = [new Set(this.acknowledged), []];
    for await (const [key, value] of data.items({ prefix: this.prefix })) {
      lost.delete(key);
      if (value !== 1) repeated.push(key);
    }
    check(!lost.size && !repeated.length, "exactly once", `lost writes: ${[...lost]}, repeated writes: ${repeated}`);
  },
};

/** Runs work with a signal. ended is rejected by any error but the cancellation. */
export class Actor {
  #controller = new AbortController();

  constructor(work) {
    const { signal } = this.#controller;
    this.ended = work(signal).catch((e) => {
      if (!signal.aborted || e?.name !== "AbortError") throw e;
    });
  }

  cancel() {
    this.#controller.abort();
  }

  /** Cancel the work, check that it ends on time, and return the time of the cancellation. */
  async abort(what) {
    const since = driver.now;
    log(`cancel ${what}`);
    this.cancel();
    await within(stopTime, "rule 4", `${what}, which was canceled,`, this.ended);
    return since;
  }
}

/** Runs a pool or a cursor, and records its handlers. run gets the handler and the options. */
export class Consumer extends Actor {
  constructor(run, handle) {
    const record = { started: 0, running: 0, completed: [], returnedAt: 0 };
    async function handler(work, context) {
      record.started++;
      record.running++;
      try {
        const result = await handle(work, context);
        record.completed.push(work);
        return result;
      } finally {
        record.running--;
        record.returnedAt = driver.now;
      }
    }
    super((signal) => run(handler, { lease: hour, signal }));
    this.record = record;
  }

  /** Stop the consumer, and check rule 4. */
  async shutDown(what) {
    const since = driver.now;
    log(`stop ${what}`);
    this.cancel();
    await watch(this.ended, () => {
      const onTime = this.record.running || driver.now <= Math.max(since, this.record.returnedAt) + stopTime + tick;
      check(onTime, "rule 4", `${what} did not end within ${stopTime} ms of its stop and its handlers`);
    });
  }
}

export const poolOf = (queue, settings) => (handler, options) =>
  net.queue(queue).runPool(handler, { ...options, ...settings });

export const workersOf = (group, settings) => (handler, options) => group.runPool(handler, { ...options, ...settings });

export const cursorOf = (log, name) => (handler, options) =>
  net
    .log(log)
    .cursor(name)
    .run(handler, { ...options, batchSize: 2 });
