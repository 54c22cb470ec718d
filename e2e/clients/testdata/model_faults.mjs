// The floods and the outages of the model.
import { MosaikError, hasCode } from "./mosaik.mjs";
import { Lock, isUnclaimed } from "./model_steps.mjs";
import {
  Actor,
  Consumer,
  callTime,
  check,
  cursorOf,
  data,
  driver,
  hour,
  ledger,
  log,
  net,
  plan,
  poolOf,
  promptly,
  released,
  sleep,
  stopTime,
  tick,
  until,
  untilAborted,
  within,
} from "./model_support.mjs";

const floodTime = 2000; // for which a flood lasts at least
const expiry = 4000; // the time limit of the waits in a flood with the variant "expire"
const bulkTime = plan.floodSize * 5; // is added to a limit for all calls of a flood, which need that much CPU time

export let flooding = false; // all waits of the flood have started

/** More waits than descriptors. One for each delay is patient, and the others are canceled or expire. */
class Flood {
  #patient = [];
  #others = [];
  #expires;
  #expiresAt = 0;

  constructor({ variant, delays }) {
    this.#expires = variant === "expire";
    this.patientNumbers = delays.map((_, i) => Math.floor(((i + 1) * plan.floodSize) / delays.length) - 1);
  }

  /** Call wait with each number, its time limit and its signal, and let the flood last for a while. */
  async start(wait) {
    const expired = (e) => (this.#expires && hasCode(e, "aborted", "deadline_exceeded")) || Promise.reject(e);
    for (let number = 0; number < plan.floodSize; number++) {
      if (this.patientNumbers.includes(number)) this.#patient.push(wait(number, Infinity));
      else
        this.#others.push(
          new Actor((signal) => wait(number, this.#expires ? expiry : Infinity, signal).catch(expired)),
        );
    }
    log("the flood has started");
    flooding = true;
    this.#expiresAt = driver.now + expiry;
    await driver.sleep(floodTime);
  }

  async endOthers() {
    log("end the flood");
    if (!this.#expires) for (const actor of this.#others) actor.cancel();
    const limit = stopTime + bulkTime + (this.#expires ? Math.max(this.#expiresAt - driver.now, 0) : 0);
    await within(limit, "rule 4", "the flood", Promise.all(this.#others.map((actor) => actor.ended)));
  }

  async awaitPatient() {
    const limit = callTime + 3 * tick * this.#patient.length; // They may need three requests each, one after the other.
    await within(limit, "rule 2", "the waits whose objects are available", Promise.all(this.#patient));
  }
}

/** Wait for one lock, whose holder must be able to write and release. */
async function floodLock(step, variant) {
  const [lock, flood] = [new Lock(variant, "flood", step.key), new Flood(step)];
  const release = await lock.occupy();
  await flood.start((_, wait, signal) => lock.use(() => ledger.write(), { wait, signal }));
  await promptly("a write during a flood", ledger.write());
  await flood.endOthers();
  await release();
  await flood.awaitPatient();
}

async function emptyQueue(name, bound = 0) {
  await net.configureCollection("queue", name, { bound });
  await net.queue(name).clear();
  return net.queue(name);
}

/** The quorum is lost when all steps have called begin, and is restored when all have called end. */
const outage = {
  began: false,
  ended: false,
  prepared: 0,
  finished: 0,

  /** Return at a random moment of the outage, before or after the servers have detected it. */
  async begin(step) {
    if (++this.prepared === plan.outage.length) {
      await driver.ask("lose quorum");
      log("the quorum is lost");
      this.began = true;
    }
    await until(() => this.began);
    await sleep(4 * step.start);
  },

  async end() {
    if (++this.finished === plan.outage.length) {
      await driver.ask("restore quorum");
      log("the quorum is restored");
      this.ended = true;
    }
    await until(() => this.ended);
  },
};

/** Rule 4 limits only the time. Without a quorum, a call may end with an error. */
const mayFail = (promise) =>
  promise.catch((e) => (e instanceof MosaikError ? log(`a call has failed in the outage: ${e}`) : Promise.reject(e)));

async function checkStaleRead(key) {
  const value = await promptly("a stale read without a quorum", data.get(key, { strong: false }));
  check((value ?? 1) === 1, "exactly once", `${key} is ${value}`);
}

/** Start work, lose the quorum when it is ready, and cancel it. */
async function abortInOutage(step, what, work, isReady = () => true) {
  const victim = new Actor((signal) => mayFail(work(signal)));
  await until(isReady);
  await outage.begin(step);
  await victim.abort(`${what} without a quorum`);
  await outage.end();
}

/** Stop a consumer that is idle, or whose handler returns during the outage or at its signal. */
async function stopInOutage(step, what, run) {
  const handle = (_, context) => (step.variant === "cancel" ? untilAborted(context.signal) : until(() => outage.began));
  const consumer = new Consumer((...rest) => mayFail(run(...rest)), handle);
  await (step.variant === "idle" ? driver.sleep(300) : until(() => consumer.record.started));
  await outage.begin(step);
  await consumer.shutDown(`${what} (${step.variant}) without a quorum`);
  await outage.end();
}

export const faults = {
  flood_lock: (step) => floodLock(step, "plain"),
  flood_key: (step) => floodLock(step, "keyed"),

  /** Wait for different keys. Only the keys of the patient waiters become free, and the Go test holds the rest. */
  async flood_keys(step) {
    const flood = new Flood(step);
    const locks = new Map(flood.patientNumbers.map((n) => [n, new Lock("keyed", "", `${step.key}/${n}`)]));
    const releases = await Promise.all([...locks.values()].map((lock) => lock.occupy()));
    await flood.start((number, wait, signal) => {
      if (locks.has(number)) return locks.get(number).use(() => ledger.write());
      const block = () => check(false, "rule 1", `the key ${number} has two holders`);
      return net.keyedLock("keys", `${plan.seed}/held/${number}`, block, { wait, signal, lease: hour });
    });
    await Promise.all(releases.map((release) => release()));
    await flood.awaitPatient();
    await flood.endOthers();
  },

  /** Run pools that each end after a job. Some jobs arrive during the flood, and the rest for the patient pools. */
  async flood_jobs(step) {
    const [queue, flood, taken] = [await emptyQueue("flood0"), new Flood({ ...step, variant: "cancel" }), []];
    const push = () => promptly("the pushes", Promise.all(step.delays.map(() => queue.push(0))));
    await flood.start((_, __, signal) => {
      const pool = new Consumer(poolOf("flood0"), (job) => {
        taken.push(job.key);
        pool.cancel();
      });
      signal?.addEventListener("abort", () => pool.cancel());
      return pool.ended;
    });
    await push();
    await promptly(
      "the wait for the jobs",
      until(() => taken.length >= step.delays.length),
    );
    check(new Set(taken).size === taken.length, "rule 1", `a job was taken twice: ${taken}`);
    await flood.endOthers();
    await push();
    await flood.awaitPatient();
    await released("a job after a flood", driver.now, () => isUnclaimed("flood0"));
  },

  /** Wait for results, of which only those of the patient waiters arrive. */
  async flood_results(step) {
    const [queue, flood] = [await emptyQueue("flood0"), new Flood(step)];
    const keyOf = (n) => (flood.patientNumbers.includes(n) ? `${step.key}/${n}` : `${step.key}/late${n % 20}`);
    const keys = Array.from({ length: plan.floodSize }, (_, n) => keyOf(n));
    await Promise.all([...new Set(keys)].map((key) => queue.push(0, { key, delay: key.includes("late") ? hour : 0 })));
    await flood.start((number, timeout, signal) => queue.result(keys[number], { timeout, signal }));
    const pool = new Consumer(poolOf("flood0", { workers: 4 }), () => ledger.write());
    await flood.awaitPatient();
    await pool.shutDown("a pool during a flood");
    await flood.endOthers();
  },

  /** Push into two full queues, whose handlers must be able to write. Finally, the bounds are removed. */
  async flood_pushes(step) {
    const [queues, flood, pushed] = [
      [await emptyQueue("flood0", 4), await emptyQueue("flood1", 4)],
      new Flood(step),
      new Set(),
    ];
    await flood.start(async (number, _, signal) => {
      await queues[number % 2].pushUnique(0, { key: `${step.key}/${number}`, signal });
      pushed.add(`${step.key}/${number}`);
    });
    const pool = new Consumer(poolOf("flood0", { workers: 4 }), () => ledger.write());
    await within(
      2 * callTime,
      "rule 2",
      "the handlers of a full queue",
      until(() => pool.record.completed.length > 4),
    );
    await pool.shutDown("a pool during a flood");
    if (step.variant === "cancel") await flood.endOthers();
    for (const { name } of queues)
      await promptly("removing a bound", net.configureCollection("queue", name, { bound: 0 }));
    await flood.endOthers();
    await flood.awaitPatient();
    for (const job of pool.record.completed) pushed.delete(job.key);
    for (const queue of queues) for await (const job of queue.items()) pushed.delete(job.key);
    check(!pushed.size, "exactly once", `lost jobs: ${[...pushed]}`);
  },

  /** Write without a quorum, beside stale reads. */
  async flood_writes(step) {
    const [key, flood] = [await ledger.write(), new Flood(step)];
    await outage.begin(step);
    await flood.start((_, __, signal) => ledger.write({ signal }));
    await checkStaleRead(key);
    if (step.variant === "cancel") await flood.endOthers();
    await outage.end();
    await flood.endOthers();
    await flood.awaitPatient();
  },

  /** Write continuously in one task for each delay, so that the outage hits writes in flight. */
  async outage_writes(step) {
    const key = await ledger.write();
    async function write(delay) {
      for (; !outage.began; await sleep(delay / 10)) await ledger.write();
      await ledger.write();
    }
    const writers = Promise.all(step.delays.map(write));
    await outage.begin(step);
    await checkStaleRead(key);
    await outage.end();
    await within(callTime + bulkTime, "rule 2", "the writes after an outage", writers);
  },

  async outage_holder(step) {
    let held = false;
    async function block(signal) {
      held = true;
      await until(() => outage.began);
      await ledger.write({ signal });
    }
    const work = (signal) => net.keyedLock("keys", step.key, () => block(signal), { lease: hour, signal });
    await abortInOutage(step, "a holder", work, () => held);
  },

  async outage_waiter(step) {
    const wait = (signal) => net.keyedLock("keys", step.key, () => {}, { lease: hour, signal });
    await net.keyedLock("keys", step.key, () => abortInOutage(step, "a waiter", wait), { lease: hour });
  },

  outage_take: (step) => abortInOutage(step, "a new pool", (signal) => net.queue("idle").runPool(() => {}, { signal })),

  async outage_result(step) {
    await net.queue("idle").push(0, { key: step.key, delay: hour });
    await outage.begin(step);
    const waiter = mayFail(net.queue("idle").result(step.key, { timeout: 500 }));
    await within(500 + stopTime, "rule 4", "a result with a timeout and without a quorum", waiter);
    await outage.end();
  },

  async outage_pool(step) {
    if (step.variant === "busy") await net.queue("busy").push(0);
    await stopInOutage(step, "a pool", poolOf(step.variant, { workers: 2 }));
  },

  async outage_cursor(step) {
    const name = step.variant + plan.seed;
    await net.log("outage").append(0);
    if (step.variant === "idle") await net.log("outage").cursor(name).seek("next");
    await stopInOutage(step, "a cursor", cursorOf("outage", name));
  },

  /** Lose a short lease. Its holder must see that, and a holder with a long lease must not. */
  async outage_lease(step) {
    async function block({ signal }) {
      await outage.begin(step);
      await driver.sleep(1500);
      check(signal.aborted, "rule 1", "the holder does not see that its lease is lost");
      await outage.end();
    }
    await new Lock("keyed", "", `${step.key}/long`).use(() =>
      mayFail(net.keyedLock("keys", step.key, block, { lease: 1000 })),
    );
  },
};
