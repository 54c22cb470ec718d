// The steps of the model that run while the servers respond.
import { hasCode } from "./mosaik.mjs";
import {
  Actor,
  Consumer,
  callTime,
  check,
  cursorOf,
  data,
  driver,
  entered,
  hour,
  ledger,
  net,
  plan,
  poolOf,
  promptly,
  proxied,
  released,
  sleep,
  until,
  untilAborted,
  within,
  workersOf,
} from "./model_support.mjs";

const longWait = 1500; // exceeds the first poll of a wait through the proxy
const [largeItems, largeSize] = [12, 900_000]; // so that the items that follow a pool's first takes exceed one batch

// These probes are repeated at the end of the seed, because an abandoned request can obtain a grant late.
export const probes = new Map();

/** The lock of a step, which checks rule 1. JavaScript has no lock objects, so the variant "shared" is a plain lock. */
export class Lock {
  #token = 0;
  #held = false;

  constructor(variant, name, key) {
    this.what = `the lock ${key}`;
    this.hold = (block, options, client = net) =>
      variant === "keyed" ? client.keyedLock("keys", key, block, options) : client.lock(name, block, options);
    this.isFree = () => entered(this.hold(() => {}, { wait: 0, lease: hour }));
    probes.set(this.what, this.isFree);
  }

  use(work, options, client) {
    const block = async ({ token, signal }) => {
      check(!this.#held, "rule 1", `${this.what} has two holders`);
      check(token > this.#token, "rule 1", `${this.what} has the token ${token} after ${this.#token}`);
      [this.#token, this.#held] = [token, true];
      try {
        await work();
      } finally {
        this.#held = false;
      }
      check(!signal.aborted, "rule 1", `the holder of ${this.what} has lost it`);
    };
    return this.hold(block, { lease: hour, ...options }, client);
  }

  /** Acquire the lock, and return a function that makes the holder write and release it. */
  async occupy() {
    let leave;
    const holder = this.use(() => new Promise((resolve) => (leave = resolve)).then(() => ledger.write()));
    await promptly(
      `acquiring ${this.what}`,
      until(() => leave),
    );
    return () => {
      leave();
      return promptly(`the holder of ${this.what}`, holder);
    };
  }
}

export const isUnclaimed = async (queue) => !(await net.queue(queue).stats()).taken;

export const steps = {
  /** Write and read, and cancel a further write after each delay. */
  async writes({ delays }) {
    async function writeAndRead() {
      const key = await ledger.write();
      const [strong, stale] = [await data.get(key), await data.get(key, { strong: false })];
      check(strong === 1 && (stale ?? 1) === 1, "exactly once", `${key} is ${strong}, and ${stale} in a stale read`);
    }
    for (const delay of delays) {
      const [writer, victim] = [writeAndRead(), new Actor((signal) => ledger.write({ signal }))];
      await sleep(delay / 10);
      await victim.abort("a write");
      await promptly("a write with its reads", writer);
    }
  },

  /** Append concurrently, and cancel one of the appends after each delay. Each item is at its offset, and only there. */
  async appends({ delays }) {
    const [log, offsets, items] = [net.log("appends"), new Map(), new Map()];
    const append = async (value, signal) => offsets.set(value, (await log.append(value, { signal })).first);
    const start = (await log.info()).next;
    for (const [i, delay] of delays.entries()) {
      const writers = [append(`${i}/first`)];
      const victim = new Actor((signal) => append(`${i}/canceled`, signal));
      for (let n = 0; n < 6; n++) writers.push(append(`${i}/${n}`));
      if (i % 2) await sleep(delay / 10);
      await victim.abort("an append");
      await promptly("the other appends", Promise.all(writers));
    }
    for await (const { value, offset } of log.read({ start })) {
      check(!items.has(value), "exactly once", `${value} was appended twice`);
      items.set(value, offset);
    }
    for (const [value, offset] of offsets)
      check(items.get(value) === offset, "exactly once", `${value} is at ${items.get(value)} instead of ${offset}`);
  },

  /** Follow a counter that is incremented after each delay, and cancel the subscription. */
  async subscription({ key, delays }) {
    let seen = 0;
    const subscriber = new Actor(async (signal) => {
      for await (const event of data.followKey(key, { signal })) {
        check((event.new ?? seen) >= seen, "exactly once", `a subscription got ${event.new} after ${seen}`);
        seen = event.new ?? seen;
      }
    });
    for (const delay of delays) {
      await sleep(delay);
      await promptly("a write", data.add(key));
    }
    await promptly(
      "the wait for an event",
      until(() => seen === delays.length),
    );
    await subscriber.abort("a subscription");
  },

  /** Let one task for each delay hold a lock for that time, and cancel a further one. */
  async contend({ variant, key, delays }) {
    const lock = new Lock(variant, "contend", key);
    const users = Promise.all(delays.map((delay) => lock.use(() => ledger.write().then(() => sleep(delay)))));
    const victim = new Actor((signal) => lock.use(() => ledger.write({ signal }), { signal }));
    await sleep(delays[0]);
    await victim.abort(`a user of ${lock.what}`);
    await within(callTime * delays.length, "rule 2 or 3", `the other users of ${lock.what}`, users);
  },

  /** Cancel the user of a lock after each delay: while it acquires, holds, releases, waits or gets a handover. */
  async abandon({ variant, key, delays }) {
    const lock = new Lock(variant, "abandon", key);
    for (const [i, delay] of delays.entries()) {
      const situation = ["holder", "brief holder", "next holder", "waiter"][(plan.seed + i) % 4];
      const release = ["next holder", "waiter"].includes(situation) && (await lock.occupy());
      const victim = new Actor((signal) =>
        lock.use(() => situation === "brief holder" || untilAborted(signal), { signal }),
      );
      const handover = situation === "next holder" && release();
      await sleep(delay);
      let since = await victim.abort(`a ${situation} of ${lock.what}`);
      if (release) {
        await (handover || release());
        since = driver.now;
      }
      await released(lock.what, since, lock.isFree);
    }
  },

  /** Check that a few waiters get a lock in the order of their arrival. The first needs a second poll. */
  async order({ key }) {
    const [lock, served, waiters] = [new Lock("keyed", "", key), [], []];
    // Otherwise the first waiter would need a new connection and a further request to get its place.
    const warmUp = lock.use(() => {}, {}, proxied);
    await promptly(`acquiring ${lock.what}`, warmUp);
    const release = await lock.occupy();
    for (const number of [0, 1, 2]) {
      waiters.push(lock.use(() => served.push(number), {}, number ? net : proxied));
      await driver.sleep(longWait / 3);
    }
    await release();
    await promptly(`the waiters of ${lock.what}`, Promise.all(waiters));
    check(served.join() === "0,1,2", "rule 2", `the waiters were served in the order ${served}`);
  },

  /** Push a job for a pool, and cancel the pool after each delay. Only pools take jobs in JavaScript. */
  async claim({ variant, key, delays }) {
    const [queue, what] = [net.queue("claim"), "a job of the queue claim"];
    probes.set(what, () => isUnclaimed("claim"));
    for (const [i, delay] of delays.entries()) {
      const workers = variant === "take" ? 1 : 2;
      const victim = new Consumer(poolOf("claim", { workers, gracePeriod: 1 }), (job) => untilAborted(job.signal));
      await sleep(delays.at(i - 1));
      const push = queue.push(i, { key: `${key}/${i}` });
      await sleep(delay);
      const since = await victim.abort("a pool");
      await promptly("a push", push);
      await released(what, since, probes.get(what));
      check((await queue.delete(`${key}/${i}`)).ok, "exactly once", `the job ${key}/${i} is lost`);
    }
  },

  /** Push one job for each delay into a bounded queue, and wait for the results while a pool is replaced. */
  async pool({ delays }) {
    const queue = net.queue("pool");
    await net.configureCollection("queue", "pool", { bound: 4 });
    async function handle(job) {
      await ledger.write({ target: job.step(data, "write"), key: job.key });
      return sleep(job.value, job.key);
    }
    async function submit(delay) {
      const key = ledger.newKey();
      await queue.pushUnique(delay, { key });
      const result = await queue.result(key);
      check(result === key && ledger.acknowledged.has(key), "exactly once", `the job ${key} has the result ${result}`);
    }
    const producers = Promise.all(delays.map(submit));
    const first = new Consumer(poolOf("pool", { workers: 3 }), handle);
    await sleep(2 * delays[0]);
    await first.shutDown("a pool");
    await released("a job of a stopped pool", driver.now, () => isUnclaimed("pool"));
    const second = new Consumer(poolOf("pool", { workers: 3 }), handle);
    await within(callTime * delays.length, "rule 2", "the wait for the results", producers);
    await second.shutDown("an idle pool");
  },

  /** Append one item for each delay, stop the reader, and let a second one finish. "cancel" passes the signal on. */
  async cursor({ variant, delays }) {
    const [log, keys] = [net.log("cursor"), delays.map(() => ledger.newKey())];
    probes.set("the cursor", () => entered(log.cursor("reader").hold(() => {}, { wait: 0 })));
    await log.cursor("reader").seek("next");
    await log.appendBatch(keys);
    async function handle(batch, { signal }) {
      const options = variant === "cancel" ? { signal } : {};
      await batch.step(data, "write").txn({ add: batch.map((item) => [item.value, 1]), ...options });
      for (const item of batch) ledger.acknowledged.add(item.value);
      await sleep(100 + delays.at(-1), undefined, options);
    }
    const first = new Consumer(cursorOf("cursor", "reader"), handle);
    await sleep(3 * delays[0]);
    await first.shutDown("a cursor");
    await released("the cursor", driver.now, probes.get("the cursor"));
    const second = new Consumer(cursorOf("cursor", "reader"), handle);
    const finished = until(() => keys.every((key) => ledger.acknowledged.has(key)));
    await within(2 * callTime, "rule 2", "the second reader of a cursor", finished);
    await second.shutDown("a cursor");
  },

  /** Append one item for each delay, and replace the pool of a worker group, which takes that backlog in batches. */
  async workers({ variant, delays }) {
    const [log, keys, lanes] = [net.log("workers"), delays.map(() => ledger.newKey()), 6];
    const [ordered, started, finished] = [variant === "ordered", new Set(), new Set()];
    const group = log.workers(variant, ordered ? { orderBy: "lane" } : {});
    const isIdle = async () => !(await group.info()).taken;
    async function handle(job) {
      const { n } = job.value;
      check(job.attempt === 1 && !started.has(n), "exactly once", `item ${n} runs again, with attempt ${job.attempt}`);
      check(!ordered || n < lanes || finished.has(n - lanes), "order", `item ${n} has passed an item of its key`);
      started.add(n);
      await ledger.write({ target: job.step(data, "write"), key: keys[n] });
      await sleep(delays[n]);
      finished.add(n);
    }
    await group.seek("next");
    probes.set("an item of a worker group", isIdle);
    await log.appendBatch(keys.map((_, n) => ({ n, lane: n % lanes })));
    const first = new Consumer(workersOf(group, { workers: 8 }), handle);
    await promptly(
      "the first item",
      until(() => started.size > 0),
    );
    await sleep(2 * delays[0]);
    await first.shutDown("the pool of a worker group");
    await released("an item of a stopped pool", driver.now, isIdle);
    const second = new Consumer(workersOf(group, { workers: 8 }), handle);
    const everything = until(() => finished.size === keys.length);
    await within(callTime * keys.length, "rule 2", "the second pool of a worker group", everything);
    await second.shutDown("the pool of a worker group");
    check(!(await group.info()).lag, "exactly once", "a finished item was not completed");
  },

  /** Let a pool wait for a job, and a caller for its result, for longer than a poll. */
  async long_waits({ key }) {
    const queue = proxied.queue("polls");
    await net.queue("polls").push(0, { key, delay: longWait });
    const pool = new Consumer(workersOf(queue, { workers: 2 }), () => ledger.write());
    const result = await within(longWait + callTime, "rule 2", "a long wait for a result", queue.result(key));
    await pool.shutDown("a pool after a long wait");
    const isOnce = ledger.acknowledged.has(result) && pool.record.started === 1;
    check(isOnce, "exactly once", `a job has run ${pool.record.started} times, with the result ${result}`);
  },

  /** Append an invalid item among valid ones, once for each delay. The proxy loses the response to its request. */
  async bad_items({ delays }) {
    const [log, expected, items] = [proxied.log("invalid"), [], []];
    let invalid = [];
    for (let i = 0; i < 120; i++) invalid = [invalid]; // The servers accept fewer levels.
    const append = async (value) => expected.push(`${value} at ${(await log.append(value)).first}`);
    const appendInvalid = (value) =>
      log.append([value, invalid]).then(
        () => check(false, "exactly once", "an invalid item was accepted"),
        (e) => check(hasCode(e, "invalid_argument"), "rule 2", `an invalid item has failed with ${e}`),
      );
    const start = (await log.info()).next;
    for (const [i, delay] of delays.entries()) {
      const writers = Array.from({ length: 8 }, (_, n) => (n === 4 ? appendInvalid : append)(`${i}/${n}`));
      await promptly("the appends beside an invalid one", Promise.all(writers));
      await sleep(delay);
    }
    for await (const { value, offset } of net.log("invalid").read({ start })) items.push(`${value} at ${offset}`);
    const isExact = items.sort().join() === expected.sort().join();
    check(isExact, "exactly once", `the log has ${items}, but the appends have returned ${expected}`);
  },

  /** Let a pool work through a backlog of large jobs in a queue or a log. The proxy checks the size of its batches. */
  async large_items({ variant }) {
    const [log, text, runs] = [net.log("large"), "x".repeat(largeSize), []];
    function handle({ value, attempt }) {
      check(value.text === text, "exactly once", `the large item ${value.n} has changed`);
      check(attempt === 1 && !runs.includes(value.n), "exactly once", `the large item ${value.n} runs again`);
      runs.push(value.n);
    }
    if (variant === "log") await log.workers("pool").seek("next");
    for (let n = 0; n < largeItems; n++)
      await (variant === "log" ? log.append({ n, text }) : net.queue("large").push({ n, text }));
    const source = variant === "log" ? proxied.log("large").workers("pool") : proxied.queue("large");
    const pool = new Consumer(workersOf(source, { workers: largeItems }), handle);
    const everything = until(() => runs.length === largeItems);
    await within(callTime * largeItems, "rule 2", "a pool with large jobs", everything);
    await pool.shutDown("a pool with large jobs");
    if (variant === "log") await log.trim("next");
  },
};
