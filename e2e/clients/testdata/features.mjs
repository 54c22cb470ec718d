// The client of features_test.go: features.mjs SCENARIO.
import assert from "node:assert/strict";
import { connect, MosaikError, PermanentError, Snooze } from "./mosaik.mjs";
import { aborted, all, equal, fails, waitUntil } from "./support.mjs";

const net = connect();
const large = 10n ** 30n;

/** @type {Record<string, () => Promise<void>>} */
const scenarios = {
  // A loop that removes elements misses none, and a loop that loses its place fails.
  async listings() {
    await Promise.all(["queue", "list"].map((kind) => net.createCollection(kind, "js-listed")));
    const [queue, list] = [net.queue("js-listed"), net.list("js-listed")];
    const numbers = Array.from({ length: 1020 }, (_, i) => i);
    for (const i of numbers) await Promise.all([queue.push(i, { key: String(i) }), list.append(i)]);
    const [jobs, values] = [[], []];
    for await (const job of queue.items()) if (jobs.push(job.value) <= 10) await queue.delete(job.key);
    for await (const value of list.items()) if (values.push(value) <= 10) await list.delete(0);
    equal([jobs, values], [numbers, numbers]);
    const listing = list.items();
    await listing.next();
    await list.clear();
    await fails("aborted", "none", "", () => all(listing));
  },

  async collections() {
    equal((await net.createCollection("map", "js", { quota: 1 << 20 })).quota, 1 << 20);
    await fails("already_exists", "none", "", () => net.createCollection("map", "js", { quota: 1 << 21 }));
    equal((await net.configureCollection("map", "js", { quota: 1 << 21 })).quota, 1 << 21);
    equal((await net.listCollections()).find((c) => c.name === "js" && c.kind === "map")?.quota, 1 << 21);

    const accounts = net.map("js");
    equal((await accounts.txn({ absent: ["ann"], put: { ann: large, bob: { n: [null, -large, 0.1] } } })).ok, true);
    const conflict = await accounts.txn({ expect: { bob: { n: [null, -large, 0.1] }, ann: 1 }, delete: ["bob"] });
    equal([conflict.ok, conflict.value], [false, "ann"]);
    equal((await accounts.txn({ expect: new Map([["ann", large]]), put: [["eve", null]], delete: ["bob"] })).ok, true);
    equal(Object.fromEntries(await all(accounts.items())), { ann: large, eve: null });
    equal([await accounts.get("eve"), await accounts.get("bob")], [null, undefined]);
    await fails("invalid_argument", "none", "", () => accounts.put("eve", [NaN]));
    await fails("invalid_argument", "none", "", () => accounts.put("eve", { photo: Buffer.from("x") }));
    equal([await net.deleteCollection("map", "js"), await net.deleteCollection("map", "js")], [true, false]);

    await net.createCollection("keyedlock", "js");
    const first = await net.keyedLock("js", "a/1", async ({ token }) => {
      await net.keyedLock("js", "", () => {}, { wait: 0 });
      await fails("aborted", "none", "", () => net.keyedLock("js", "a/1", () => {}, { wait: 0 }));
      await assert.rejects(
        net.keyedLock("js", "a/1", () => {}, { signal: AbortSignal.timeout(50) }),
        { name: "TimeoutError" },
      );
      return token;
    });
    assert((await net.keyedLock("js", "a/1", ({ token }) => token, { wait: 20_000 })) > first);
  },

  async pool() {
    await net.createCollection("queue", "js-pool", { policy: { maxAttempts: 2, backoff: 50 } });
    const queue = net.queue("js-pool");
    const { maxAttempts, backoff } = await queue.policy();
    equal([maxAttempts, backoff], [2, 50]);
    const /** @type {string[]} */ runs = [];
    const handle = async (/** @type {import("./mosaik.mjs").Job} */ { key, value, attempt, signal }) => {
      const repeated = runs.includes(`${key} ${attempt}`);
      runs.push(`${key} ${attempt}`);
      if (value === "concurrent") await waitUntil(() => runs.length >= 6);
      if (key === "flaky" && attempt === 1) throw new Error("once");
      if (key === "permanent") throw new PermanentError("no such user");
      if (key === "snooze" && !repeated) throw new Snooze(50);
      if (key === "slow" || key === "stuck") await aborted(signal);
    };

    for (let i = 0; i < 6; i++) await queue.push("concurrent", { key: String(i) });
    for (const key of ["flaky", "permanent", "snooze"]) {
      equal([await queue.pushUnique("", { key }), await queue.pushUnique("", { key })], [true, false]);
    }
    const runUntilEmpty = async (/** @type {object} */ options) => {
      const stop = new AbortController();
      const running = queue.runPool(handle, { ...options, signal: stop.signal });
      await waitUntil(async () => (await all(queue.items())).every((job) => job.state === "failed"));
      stop.abort();
      await running;
    };
    await runUntilEmpty({ workers: 6 });
    // Only this job runs with a timeout, which the others could exceed on a busy host.
    await queue.push("", { key: "slow" });
    await runUntilEmpty({ timeout: 200 });
    equal(runs.sort().join(), "0 1,1 1,2 1,3 1,4 1,5 1,flaky 1,flaky 2,permanent 1,slow 1,slow 2,snooze 1,snooze 1");
    equal([(await queue.stats()).failed, await queue.purgeFailed()], [2, 2]);

    // A handler that is canceled after the grace period uses no attempt.
    await queue.push("", { key: "stuck" });
    const stop = new AbortController();
    const running = queue.runPool(handle, { gracePeriod: 100, signal: stop.signal });
    await waitUntil(() => runs.includes("stuck 1"));
    stop.abort();
    await running;
    equal(
      (await all(queue.items())).map((job) => [job.state, job.attempts ?? 0]),
      [["ready", 0]],
    );

    await fails("not_found", "none", "", () => net.queue("missing").runPool(handle, { workers: 2 }));
    await net.deleteCollection("queue", "js-pool"); // A deletion is not an outage.
    await fails("not_found", "none", "", () => queue.runPool(handle));
  },

  async retention() {
    await net.createCollection("log", "js-bounded");
    const [events, item] = [net.log("js-bounded"), { account: "a", text: "x".repeat(1000) }];
    await events.setRetention({ keepBytes: 2500, keepUnread: true });
    await events.setRetention({ keepBytes: 1, keepFor: 3_600_000, initial: true });
    const info = await events.info();
    equal([info.keep_bytes, info.keep_for_ms, info.keep_unread], [2500, 3_600_000, true]);
    const workers = events.workers("billing", { orderBy: "account", start: 1, stopAtDeadLetter: true });
    equal(await workers.seek("oldest"), { skipped: 0, repeated: 0 });
    equal((await workers.info()).stop_at_dead_letter, true);
    equal(
      [await events.appendIf(1, [item, item]), await events.appendIf(1, [item])],
      [{ first: 1, last: 2 }, undefined],
    );
    await assert.rejects(events.append(item), { name: "LogFullError", effect: "none", message: /billing/ });
    await events.trim(2);
    equal([await events.append(item), (await events.info()).oldest], [{ first: 3, last: 3 }, 2]);
  },

  async trimmed() {
    await net.createCollection("log", "js-trimmed");
    const events = net.log("js-trimmed");
    const offsets = (first, last) => Array.from({ length: last - first + 1 }, (_, i) => first + i);
    await events.appendBatch(offsets(1, 40));
    for (const name of ["strict", "skipping"]) await events.workers(name).seek("oldest");
    await events.trim(3);
    const [seen, stop] = [[], new AbortController()];
    const handle = async ({ key }) => {
      seen.push(key);
      if (key === 5) await events.trim(30); // The pool has a backlog, so a batch reports this loss.
      if (key === 40) stop.abort();
    };
    for (const oldest of [3, 30]) {
      await assert.rejects(events.workers("strict").runPool(handle, { signal: stop.signal }), {
        name: "TrimmedError",
        oldest,
      });
    }
    await events.workers("skipping", { skipTrimmed: true }).runPool(handle, { signal: stop.signal });
    equal(seen, [3, 4, 5, ...offsets(30, 40)]);
  },

  async deleted() {
    await net.createCollection("log", "js-deleted");
    const events = net.log("js-deleted");
    await events.appendBatch([1, 2, 3]);
    for (const [consumer, run] of [
      [events.workers("mail"), "runPool"],
      [events.cursor("mail"), "run"],
    ]) {
      const stop = new AbortController();
      let calls = 0;
      const handle = () => (++calls > 1 ? stop.abort() : consumer.delete());
      await assert.rejects(consumer[run](handle, { signal: stop.signal }), {
        code: "not_found",
        message: /was deleted/,
      });
      const { workers, cursors } = await events.info();
      equal([calls, workers, cursors], [1, [], []]);
    }
  },

  // A pool fails if its group cannot stop at dead letters.
  async stopping() {
    await net.createCollection("log", "js-stopping");
    const [events, failed, overtaken] = [net.log("js-stopping"), new AbortController(), new AbortController()];
    await events.append({ account: "a" });
    const reject = () => {
      failed.abort();
      throw new PermanentError("malformed");
    };
    await events.workers("ledger", { orderBy: "account" }).runPool(reject, { signal: failed.signal });
    await events.append({ account: "a" });
    const workers = events.workers("ledger", { orderBy: "account", stopAtDeadLetter: true });
    const pool = workers.runPool(() => overtaken.abort(), { signal: overtaken.signal });
    await assert.rejects(pool, { code: "failed_precondition", effect: "none", message: /retry or purge/ });
  },

  async log() {
    equal((await net.createCollection("log", "js-log", { keepFor: 3_600_000 })).keepFor, 3_600_000);
    const events = net.log("js-log");
    equal(await events.append({ account: "a", n: large }), { first: 1, last: 1 });
    const batch = [2, 3, 4, 5, 6, 7].map((n) => ({ account: "ab"[n % 2], n }));
    for (const repetition of [{}, { duplicate: true }])
      equal(await events.appendBatch(batch, { source: "import", sequence: 0 }), { first: 2, last: 7, ...repetition });
    equal(
      [await events.sequence("import"), await events.sequence("other"), (await events.info()).next],
      [0, undefined, 8],
    );
    const items = await all(events.read());
    equal(
      items.map((item) => item.value.n),
      [large, 2, 3, 4, 5, 6, 7],
    );
    equal(await all(events.read({ start: items[1].resume, end: 5 })), items.slice(2, 4));
    const tail = all(events.tail({ start: 7 }), 2);
    await events.append({ account: "a", n: 8 });
    equal(
      (await tail).map((item) => item.offset),
      [7, 8],
    );

    const cursor = events.cursor("billing");
    await cursor.hold(async ({ tail, commit }) => {
      await fails("aborted", "none", "", () => cursor.hold(() => {}, { wait: 0 }));
      await commit((await all(tail(), 3))[1]);
    });
    await fails("aborted", "none", "", () =>
      cursor.hold(async ({ tail, commit }) => {
        const [item] = await all(tail(), 1);
        equal(item.offset, 3);
        await cursor.seek("next");
        await commit(item);
      }),
    );
    equal([(await cursor.info()).lag, await cursor.delete()], [0, true]);

    const [workers, stop] = [events.workers("mail", { orderBy: "account" }), new AbortController()];
    const /** @type {import("./mosaik.mjs").Job[]} */ done = [];
    await workers.runPool(
      (job) => {
        if (done.push(job) === 8) stop.abort();
        if (job.key === 8) throw new PermanentError("no address");
      },
      { workers: 3, signal: stop.signal },
    );
    equal(
      done.filter((job) => job.value.account === "a").map((job) => job.key),
      [1, 2, 4, 6, 8],
    );
    equal([(await all(workers.failed())).map((item) => item.offset), await workers.retry(8)], [[8], true]);

    const configured = events.workers("new", { orderBy: "account", start: 5 });
    const moved = events.workers("moved", { orderBy: "account" });
    await configured.setPolicy({ maxAttempts: 2 });
    await moved.seek(5);
    for (const info of [await configured.info(), await moved.info()])
      equal([info.order_by, info.offset], ["account", 5]);

    await fails("aborted", "none", "", () => events.append({}, { source: "gap", sequence: 2, previous: 1 }));
    await net.createCollection("map", "js-sums");
    const [sums, settled] = [net.map("js-sums"), new AbortController()];
    const /** @type {boolean[]} */ repeated = [];
    await events.workers("once", { orderBy: "none" }).runPool(
      async (job) => {
        await job.step(sums, "fee").add("fees", 5);
        await job.step(sums, "count").update("count", (n = 0) => n + 1);
        const { duplicate = false } = await job.step(events, "copy").append({});
        if (repeated.push(duplicate) === 1) throw new Snooze(0);
        settled.abort();
      },
      { signal: settled.signal },
    );
    equal([repeated, await sums.get("fees"), await sums.get("count")], [[false, true], 5, 1]);
  },

  serve: () =>
    net.serve("reprice", async (quote, { signal }) => {
      if (quote.Symbol === "missing") throw new MosaikError(0, { code: "not_found", message: "missing symbol" });
      if (quote.Symbol === "crash") throw new RangeError("crash");
      if (quote.Symbol === "wait") {
        console.log("started");
        await aborted(signal).catch(() => console.log("canceled"));
      }
      return { ...quote, Cents: quote.Symbol === "NaN" ? NaN : quote.Cents + 1n };
    }),

  async tls() {
    const [url, caFile] = [process.env.MOSAIK_WEB_URL ?? "", process.argv[3]];
    const texts = connect(url, { caFile }).map("texts");
    await texts.put("large", "x".repeat(500_000));
    equal((await texts.get("large")).length, 500_000);
    equal((await all(texts.follow(), 2))[1].key, "large");
    for (const untrusted of [net, connect(url.replace("127.0.0.1", "localhost"), { caFile })]) {
      await assert.rejects(untrusted.map("texts").clear(), { code: "unavailable", effect: "none", message: /cert/ });
    }
    await fails("invalid_argument", "none", "caFile", () => connect(url, { caFile: "missing.pem" }).status());
  },
};

await scenarios[process.argv[2]]();
