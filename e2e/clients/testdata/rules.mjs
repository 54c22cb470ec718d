// The cases of rules_linux_test.go: rules.mjs CASE. Leases last an hour, so a lock that was not released stays held.
import assert from "node:assert/strict";
import { closeSync, openSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "./mosaik.mjs";
import { aborted, equal, fails, input, waitUntil } from "./support.mjs";

const hour = 3_600_000;
const soonTime = 15_000; // A busy host needs several seconds, whereas a violation takes the client's timeout of 30 or more.
const [net, name] = [connect(), "js-" + process.argv[2]];
const times = (count, call) => Array.from({ length: count }, (_, i) => call(i));
const nothing = () => {};

/** Return a client that does not share the limits, because its list of servers differs. */
const otherProcess = () => connect([process.env.MOSAIK_WEB_URL, process.env.MOSAIK_WEB_URL]);

const create = (kinds, settings) => Promise.all(kinds.map((k) => net.createCollection(k, `${name}-${k}`, settings)));

const keyLock = (key, run, { client = net, ...options } = {}) =>
  client.keyedLock(name + "-keyedlock", key, run, { lease: hour, ...options });

async function soon(work) {
  const late = new Error("it has not ended");
  let timer;
  try {
    return await Promise.race([work, new Promise((_, reject) => (timer = setTimeout(reject, soonTime, late)))]);
  } finally {
    clearTimeout(timer);
  }
}

/** Collects calls that end with the reason of its signal. */
function cancelable() {
  const [controller, calls] = [new AbortController(), []];
  return {
    signal: controller.signal,
    add: (call) => calls.push(call.catch((e) => assert(controller.signal.aborted, e))),
    cancel: () => (controller.abort(), soon(Promise.all(calls))),
  };
}

const openFiles = () => times(100, () => openSync("/dev/null")).forEach((descriptor) => closeSync(descriptor));

const cases = {
  // A canceled poll reaches the server after its withdrawal and after a release, and must not keep the lock.
  async late_poll() {
    await create(["keyedlock"]);
    const [waiter, original, polls] = [cancelable(), fetch, []];
    let canceled;
    const holder = keyLock("k", () => new Promise(start));
    function start(withdrawn) {
      globalThis.fetch = async (url, options) => {
        if (!String(url).includes("/acquire")) return original(url, options);
        polls.push(() => original(url, { ...options, signal: undefined }));
        if (polls.length === 1) {
          canceled = sleep(0).then(waiter.cancel);
          await aborted(options.signal);
          throw options.signal.reason;
        }
        globalThis.fetch = original;
        const response = await polls[1]();
        withdrawn();
        await holder;
        assert.match(await (await polls[0]()).text(), /"token"/);
        return response;
      };
      waiter.add(keyLock("k", nothing, { signal: waiter.signal }));
    }
    await soon(holder);
    await canceled;
    await soon(keyLock("k", nothing));
  },

  // A waiter that is canceled during the probe of its path has nothing to withdraw. A withdrawal could acquire the lock.
  async canceled_before_poll() {
    const [waiter, original, urls] = [cancelable(), fetch, []];
    globalThis.fetch = (url, options) => (urls.push(String(url)), original(url, options).finally(waiter.cancel));
    await assert.rejects(net.keyedLock("a/b", "k", nothing, { signal: waiter.signal }), { name: "AbortError" });
    equal(
      urls.filter((url) => !url.includes("/maps%2Fprobe")),
      [],
    );
  },

  // More waiters than descriptors leave enough for the holder and for the program's files.
  async lock_waiters() {
    await create(["keyedlock", "map"]);
    const [counts, middle] = [net.map(name + "-map"), cancelable()];
    const increment = (signal) => keyLock("k", async () => counts.put("n", (await counts.get("n")) + 1), { signal });
    const calls = await keyLock("k", async () => {
      const first = times(100, () => increment());
      times(900, () => middle.add(increment(middle.signal)));
      const last = times(200, () => increment());
      await sleep(1000);
      openFiles();
      await soon(counts.put("n", 0));
      await middle.cancel();
      return [...first, ...last];
    });
    await Promise.all(calls);
    equal(await counts.get("n"), 300);
  },

  // Below the limit, the waiters of all processes get a lock in the order of their arrival.
  async order_of_waiters() {
    await create(["keyedlock"]);
    const [clients, order, calls] = [[net, net, net, otherProcess()], [], []];
    await keyLock("k", nothing, { client: clients[3] });
    await keyLock("k", async () => {
      for (let i = 0; i < 24; i++) {
        const client = clients[i % 4];
        calls.push(keyLock("k", () => order.push(i), { client }));
        await sleep(20);
        // These writes take longer than the waiter needs to arrive.
        for (let n = 0; n < 2; n++) await keyLock("other", nothing, { client });
      }
    });
    await Promise.all(calls);
    equal(order, times(24, Number));
  },

  // Beyond the limit, each wait for a lock, a job or a result still ends when its object is available.
  async many_objects() {
    await Promise.all([create(["keyedlock"]), create(["queue"], { policy: { resultTTL: hour } })]);
    const [queue, waits] = [net.queue(name + "-queue"), cancelable()];
    const { signal } = waits;
    await Promise.all(times(1100, (i) => queue.push(i, { key: String(i), delay: hour })));
    const wait = async () => {
      times(1099, (i) => waits.add(queue.result(String(i), { signal })));
      const last = [queue.result("1099"), keyLock("k", nothing)];
      waits.add(queue.runPool(() => "last", { signal }));
      await sleep(1000);
      openFiles();
      await soon(keyLock("free", nothing, { wait: 0 }));
      return last;
    };
    const [result, locked] = await keyLock("k", wait, { client: otherProcess() });
    await soon(locked);
    await queue.retry("1099");
    equal(await soon(result), "last");
    await waits.cancel();
  },

  // The waiters of other objects do not keep another waiter from the queue of a lock that is never free.
  async contended_lock() {
    await create(["keyedlock", "queue"]);
    const [client, others, queue] = [otherProcess(), cancelable(), net.queue(name + "-queue")];
    await Promise.all(times(300, (i) => queue.push(i, { key: String(i), delay: hour })));
    const { signal } = others;
    const contend = async () => {
      for (;;) await keyLock("contended", () => sleep(500), { client, signal });
    };
    await keyLock("k", async () => {
      times(400, () => others.add(keyLock("k", nothing, { signal })));
      times(6, () => others.add(contend()));
      times(300, (i) => others.add(queue.result(String(i), { signal })));
      await sleep(1000);
      await soon(keyLock("contended", nothing));
      await others.cancel();
    });
  },

  // On a slow link, a line of waiters is not served one at a time, and a burst of releases costs no lease.
  async slow_link() {
    await Promise.all([create(["keyedlock", "map"]), create(["queue"], { policy: { resultTTL: hour } })]);
    const [queue, map, others, original] = [net.queue(name + "-queue"), net.map(name + "-map"), cancelable(), fetch];
    const { signal } = others;
    await queue.push("job", { key: "k" });
    await keyLock("k", async () => {
      times(200, () => others.add(keyLock("k", nothing, { signal })));
      await sleep(1000);
      globalThis.fetch = (...request) => sleep(500).then(() => original(...request));
      const results = Promise.all(times(100, () => queue.result("k")));
      others.add(queue.runPool(() => "done", { signal }));
      equal(await soon(results), Array(100).fill("done"));
      await keyLock("short", () => Promise.allSettled(times(1000, () => map.releaseLease("invalid"))), { lease: 6000 });
      globalThis.fetch = original;
      await others.cancel();
    });
  },

  // Pushes that wait for room delay neither other calls to their queue nor the handlers that empty it.
  async full_queues() {
    await create(["map"]);
    const [queues, sent, pools] = [[name + 0, name + 1], net.map(name + "-map"), cancelable()];
    for (const queue of queues) await net.createCollection("queue", queue, { bound: 10 });
    const patient = connect(undefined, { timeout: 600_000 });
    const pushes = queues.flatMap((queue) => times(300, (i) => patient.queue(queue).pushUnique(i, { key: queue + i })));
    await sleep(1000);
    equal((await soon(net.queue(queues[0]).stats())).ready, 10);
    await soon(sent.put("k", 1));
    let handled = 0;
    const handle = (job) => sent.put(job.key, 1).then(() => void handled++);
    for (const queue of queues) pools.add(net.queue(queue).runPool(handle, { workers: 4, signal: pools.signal }));
    await soon(waitUntil(() => handled >= 60));
    // On a busy host, the retries of the other pushes would take a minute.
    for (const queue of queues) await soon(net.configureCollection("queue", queue, { bound: 0 }));
    equal(await Promise.all(pushes), Array(600).fill(true));
    await pools.cancel();
  },

  // A program cancels more holders than it has descriptors, and all locks are released.
  async many_holders() {
    await create(["keyedlock"]);
    const holders = cancelable();
    const canceled = aborted(holders.signal);
    let entered = 0;
    times(1200, (key) => holders.add(keyLock(key, () => (entered++, canceled))));
    await waitUntil(() => entered === 1200);
    await holders.cancel();
    await Promise.all(times(1200, (key) => keyLock(key, nothing, { wait: 0 })));
  },

  // The event loop is blocked for longer than the timeout of a cleanup. The cleanups still release everything.
  async blocked_loop() {
    await create(["keyedlock", "queue"]);
    const [queue, work, original] = [net.queue(name + "-queue"), cancelable(), fetch];
    await queue.push("job");
    const canceled = aborted(work.signal);
    let entered = 0;
    const hang = () => (entered++, canceled);
    times(100, (key) => work.add(keyLock(key, hang, { signal: work.signal }))); // Some of their releases are queued.
    work.add(
      queue.runPool((job) => (entered++, aborted(job.signal)), { lease: hour, gracePeriod: 1, signal: work.signal }),
    );
    await waitUntil(() => entered === 101);
    // Like a new connection, this delays each request by some turns of the loop.
    globalThis.fetch = (...request) =>
      sleep(1)
        .then(() => sleep(100))
        .then(() => sleep(100))
        .then(() => original(...request));
    const ended = work.cancel();
    await sleep(10);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3000);
    await ended;
    globalThis.fetch = original;
    await Promise.all(times(100, (key) => keyLock(key, nothing, { wait: 0 })));
    equal((await queue.stats()).taken, 0);
  },

  // A stopped cursor commits the batch that its handler finishes.
  async stop_cursor() {
    await create(["log"]);
    const [log, stop] = [net.log(name + "-log"), new AbortController()];
    await log.appendBatch(times(10, Number));
    await log.cursor("c").run(() => (stop.abort(), sleep(3000)), { signal: stop.signal });
    equal((await log.cursor("c").info()).lag, 0);
  },

  // Without a quorum, stops and timeouts end on time, and pending writes do not delay stale reads.
  async outage() {
    await create(["keyedlock", "map", "queue", "log"]);
    const [values, queue, log] = [net.map(name + "-map"), net.queue(name + "-queue"), net.log(name + "-log")];
    await Promise.all([values.put("k", "v"), queue.push("job", { key: "k" }), log.append(1)]);
    const work = cancelable();
    const { signal } = work;
    const canceled = aborted(signal);
    let entered = 0;
    const handle = () => (entered++, canceled.catch(nothing));
    work.add(queue.work(handle, { workers: 2, signal }));
    work.add(log.cursor("busy").run(handle, { signal }));
    work.add(log.cursor("idle").run(() => entered++, { signal }));
    times(2, () => work.add(keyLock("k", handle, { signal })));
    work.add(keyLock("interrupted", () => (entered++, canceled)));
    await waitUntil(() => entered === 5);
    await values.put("k", "v"); // The idle cursor commits in the meantime.
    console.log("ready");
    await input();
    const timed = fails("deadline_exceeded", "none", "", () => queue.result("k", { timeout: 100 }));
    await soon(Promise.all([work.cancel(), timed]));
    console.log("stopped");

    await input();
    const patient = connect(undefined, { timeout: 600_000 }).map(name + "-map");
    times(1200, () => patient.add("n").finally(() => assert.fail("a write has ended without a quorum")));
    await sleep(3000);
    openFiles();
    equal(await soon(values.get("k", { strong: false })), "v");
  },
};

await cases[process.argv[2]]();
console.log("done");
process.exit(); // Writes may still be waiting for a quorum.
