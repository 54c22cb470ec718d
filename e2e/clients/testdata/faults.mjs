// The client of faults_test.go: faults.mjs SCENARIO.
import assert from "node:assert/strict";
import { connect } from "./mosaik.mjs";
import { aborted, all, equal, fails, input, waitUntil } from "./support.mjs";

const net = connect();
const url = process.env.MOSAIK_WEB_URL;

/** @param {string} field @param {() => unknown} run */
const rejected = (field, run) => fails("invalid_argument", "none", field, async () => run());

/** @type {Record<string, () => Promise<void>>} */
const scenarios = {
  async lossy_input() {
    const [values, jobs, orders] = [net.map("values"), net.queue("jobs"), net.log("orders")];
    const opaque = new (class {
      #hidden = 1;
    })();
    const builtins = [new Map([["a", 1]]), new Set([1]), new Error("e"), /x/, Promise.resolve(1), new Uint8Array(1)];
    const others = [opaque, new Date(NaN), new Number(NaN), () => {}, Symbol(), [undefined], Array(1), "\ud83d"];
    for (const value of [...builtins, ...others, { "\ud83d": 1 }]) {
      await rejected("", () => values.put("k", value));
      await rejected("", () => values.put("k", { nested: [value] }));
    }
    const circular = { members: /** @type {object[]} */ ([]) };
    circular.members.push(circular, circular);
    await assert.rejects(values.put("k", circular), /circular/);
    await rejected("", () => values.put("k", { toJSON: () => NaN }));
    await rejected("", () => values.put("k", undefined));
    await rejected("", () => values.update("k", () => {}));
    await rejected("put", () => values.txn({ put: { k: undefined } }));
    await rejected("put", () => values.txn({ put: ["ab"] }));
    await rejected("expect", () => values.txn({ expect: Promise.resolve({ k: 1 }), put: { k: 1 } }));
    for (const key of ["a\ud83d", undefined, null, 2 ** 53]) {
      await rejected("key", () => values.put(key, 1));
      await rejected("key", () => values.followKey(key));
      await rejected("key", () => jobs.pushUnique(1, { key }));
    }
    for (const name of ["a\ud83d", undefined, {}]) await rejected("name", () => orders.cursor(name));
    for (const source of ["a\ud83d", 5]) await rejected("source", () => orders.append(1, { source, sequence: 1 }));
    await rejected("sequence", () => orders.append(1, { source: "s", sequence: 2 ** 53 }));
    await rejected("if_next", () => orders.appendIf("", [1]));
    await rejected("offset", () => orders.workers("w").retry(""));
    await rejected("prefix", () => all(values.items({ prefix: 2024 })));
    for (const ttl of [-1, NaN]) {
      await rejected("ttl", () => values.put("k", 1, { ttl }));
      await assert.rejects(values.txn({ put: { k: 1 }, ttl }), { code: "invalid_argument" });
      await rejected("unique_for", () => jobs.pushUnique(1, { key: "k", uniqueFor: ttl }));
    }
    equal([await all(values.items()), await all(jobs.items()), await all(orders.read())], [[], [], []]);

    const point = new (class {
      x = 1;
    })();
    await values.put("🙂", { point, at: new Date(0), missing: undefined, empty: Object.create(null), text: "🙂" });
    equal(await values.get("🙂"), { point: { x: 1 }, at: "1970-01-01T00:00:00.000Z", empty: {}, text: "🙂" });
    await jobs.push(null, { delay: -1 });
    await values.put("brief", 1, { ttl: 0.1 });
    await waitUntil(async () => (await values.add("tick")) && (await values.get("brief")) === undefined);
  },

  async unknown_options() {
    const [jobs, orders] = [net.queue("jobs"), net.log("orders")];
    for (const [field, call] of /** @type {[string, () => unknown][]} */ ([
      ["ifNext", () => orders.append(1, { ifNext: 9 })],
      ["delayMs", () => jobs.push(1, { delayMs: 86_400_000 })],
      ["timezone", () => jobs.setSchedule("yearly", 1, { cron: "0 0 1 1 *", timezone: "UTC" })],
      ["stopAtDeadLetters", () => orders.workers("w", { stopAtDeadLetters: true })],
    ])) {
      await fails("invalid_argument", "none", field, async () => call());
    }
    equal((await orders.append(1)).first, 1);
  },

  async idle_cursor() {
    const cursor = net.log("orders").cursor("audit", { lease: 3000 });
    await cursor.run(() => {});
  },

  async withdrawal() {
    const [fetch, stop] = [globalThis.fetch, new AbortController()];
    let [failed, polled, withdrawn] = ["", "", ""];
    globalThis.fetch = async (target, request) => {
      const { host, searchParams } = new URL(String(target));
      if (searchParams.has("wait")) {
        if (host === (failed ||= host)) throw new Error("connection refused");
        polled = host;
        stop.abort();
      } else if (polled) withdrawn ||= host;
      return fetch(target, request);
    };
    await net.queue("jobs").runPool(() => {}, { signal: stop.signal });
    equal(withdrawn, polled);
  },

  async responses() {
    const lines = (/** @type {string} */ fault, timeout = 30_000) =>
      connect(`${url}/${fault}`, { timeout }).list("lines");
    for (const fault of ["301", "302", "303", "307/301"]) {
      await assert.rejects(lines(fault).append(fault), { effect: "none", message: /redirected/ });
    }
    await lines("307/308").append("kept");
    equal(await all(lines("301").items()), ["kept"]);
    for (const fault of ["truncated", "empty"]) await fails("unavailable", "none", "", () => lines(fault, 300).get(0));
    equal((await lines("escapes").get(0))[0], 17983200000000001n);

    // The client uses the dispatcher and the fetch that a program has installed.
    const [globals, key] = [/** @type {any} */ (globalThis), Symbol.for("undici.globalDispatcher.1")];
    const [dispatcher, original, used] = [globals[key], fetch, new Set()];
    globals[key] = {
      dispatch: (/** @type {any[]} */ ...args) => used.add("dispatcher") && dispatcher.dispatch(...args),
    };
    await lines("307").get(0);
    globals.fetch = (/** @type {Parameters<typeof fetch>} */ ...args) => used.add("fetch") && original(...args);
    await fails("unavailable", "none", "", () => lines("empty", 300).get(0));
    equal([...used], ["dispatcher", "fetch"]);
  },

  async outage() {
    // The timeout is short only around the outage, because a busy host could exceed it in ordinary requests.
    const transport = net._transport;
    const stop = new AbortController();
    const pool = net.queue("jobs").runPool(() => stop.abort(), { signal: stop.signal });
    const events = net.map("texts").follow();
    await events.next();
    const follow = async () => {
      for await (const { key } of events) if (key === "after") return;
      assert.fail("the subscription has ended");
    };

    const orders = net.log("orders");
    /** @param {string} name @param {(cursor: import("./mosaik.mjs").HeldCursor) => Promise<unknown>} run */
    const hold = (name, run) => orders.cursor(name, { lease: 1000 }).hold(run);
    let started = 0;
    /** @param {string} name @param {() => Promise<void>} beforeCommit */
    const read = (name, beforeCommit) =>
      hold(name, async ({ tail, commit }) => {
        const seen = [];
        for await (const item of tail()) {
          if (seen.push(item.value) === 1) await beforeCommit();
          await commit(item);
          if (item.value === "after") break;
        }
        transport.timeout = transport.cluster.timeout;
        equal(seen, ["before", "after"]);
      });
    const idle = read("idle", async () => void started++);
    const committing = read("committing", async () => {
      await waitUntil(() => started === 2);
      transport.timeout = 500;
      console.log("waiting");
      await input();
    });
    // A reader gets no further items once its signal is aborted.
    const watching = fails("aborted", "none", "", () =>
      hold("watching", async ({ tail, signal }) => {
        started++;
        await aborted(signal).catch(() => all(tail(), 1));
      }),
    );
    await Promise.all([pool, follow(), idle, committing, watching]);
  },

  async suspension() {
    const counts = net.map("counts");
    await counts.add("a");
    const fetch = globalThis.fetch;
    globalThis.fetch = (...request) => {
      const now = Date.now;
      Date.now = () => now() + 3_600_000;
      return fetch(...request);
    };
    await fails("unavailable", "unknown", "", () => counts.add("a! a"));
  },
};

await scenarios[process.argv[2]]();
