// The client of webserver_test.go: webserver.mjs SCENARIO.
import assert from "node:assert/strict";
import channels from "node:diagnostics_channel";
import { getEventListeners, once } from "node:events";
import http from "node:http";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "./mosaik.mjs";
import { all, equal, fails, waitUntil } from "./support.mjs";

const net = connect();
const [url] = process.env.MOSAIK_WEB_URL.split(",");
const times = (count, call) => Array.from({ length: count }, (_, i) => call(i));
process.on("warning", (warning) => assert.fail(warning));

/** Serve on loopback, and return the URL. */
async function listen(handler) {
  const server = http.createServer(handler);
  await once(server.listen({ port: 0, host: "127.0.0.1", backlog: 4096 }), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

/** Start a proxy that calls before for each request, and drops the request if that returns false. */
async function proxy(before = () => {}) {
  const open = new Set(); // the requests in progress
  const address = await listen(async (request, response) => {
    open.add(request);
    response.on("close", () => open.delete(request));
    if ((await before(request)) === false) return response.destroy();
    const upstream = http.request(url + request.url, { method: request.method, headers: request.headers }, (result) => {
      response.writeHead(result.statusCode, result.headers).flushHeaders();
      pipeline(result, response).catch(() => {});
    });
    response.on("close", () => upstream.destroy());
    request.pipe(upstream.on("error", () => response.destroy()));
  });
  return { address, count: (pattern) => [...open].filter((request) => pattern.test(request.url)).length };
}

const forever = new Promise(() => {});

/** Count the sockets and the requests of the client. */
function traffic() {
  const counts = { open: 0, peak: 0, requests: 0 };
  channels.subscribe("undici:request:create", () => counts.requests++);
  channels.subscribe("undici:client:connected", ({ socket }) => {
    counts.peak = Math.max(counts.peak, ++counts.open);
    socket.once("close", () => counts.open--);
  });
  return counts;
}

const scenarios = {
  async numbers() {
    const [values, orders, jobs] = [net.map("values"), net.log("orders"), net.queue("jobs")];
    const value = {
      numbers: [2 ** 53, -1e16, 1e20, 1e21, 0.1],
      big: [2n ** 53n, 10n ** 16n],
      text: "10000000000000000e0",
    };
    await values.put("k", value);
    equal(await values.get("k"), value);
    equal((await values.txn({ expect: { k: value }, put: { k: value } })).ok, true);
    await orders.append(value);
    equal((await all(orders.read()))[0].value, value);

    await jobs.setPolicy({ resultTTL: 60_000 });
    await jobs.push(value, { key: "first", priority: 1e16 });
    const stop = new AbortController();
    const next = [{ key: "second", value, priority: 1e16 }];
    const pool = jobs.runPool((job) => (job.key === "first" ? job.doneAndEnqueue(next) : job.value), {
      signal: stop.signal,
    });
    await jobs.result("first");
    equal(await jobs.result("second"), value);
    stop.abort();
    await pool;

    await values.add("sum", 1);
    equal(await values.add("sum", 1e16), 10n ** 16n + 1n);

    const event = { Nanos: 1_700_000_000_123_456_800 };
    for (const name of ["values", "typed"]) await net.map(name).put("event", event);

    await net.map("typed").putLeased("leased", event, 60_000);
    for (const key of ["event", "leased"]) equal(await net.map("typed").get(key), { Nanos: 1700000000123456800n });
    await fails("invalid_argument", "none", "Nanos", () => net.map("typed").put("overflow", { Nanos: 1e20 }));
  },

  // A burst succeeds without multiplying the load. The arguments are the number of calls and the limit of sockets.
  async burst() {
    const [calls, sockets] = process.argv.slice(3).map(Number);
    await net.map("values").put("first", 1); // The new group must be online, because an outage causes hedges.
    const counts = traffic();
    const map = connect(undefined, { timeout: 120_000 }).map("values");
    const { signal } = new AbortController();
    const value = { n: 1 };
    const puts = times(calls, (i) => map.put(i, value, { signal }));
    value.n = 2;
    await Promise.all(puts);
    equal(await map.get(calls - 1), { n: 1 });
    assert(counts.peak <= sockets && counts.requests < 2 * calls, JSON.stringify(counts));
    equal(getEventListeners(signal, "abort").length, 0);
  },

  async silent_servers() {
    const counts = traffic();
    const map = connect(await Promise.all(times(3, () => listen(() => {}))), { timeout: 4000 }).map("m");
    await Promise.all(times(200, () => fails("unavailable", "none", "", () => map.get("k"))));
    assert(counts.peak < 800, JSON.stringify(counts)); // This leaves room under a limit of 1,024 descriptors.
  },

  // Calls expire in the queue without effect. Other collections, leases, polls and subscriptions do not wait for them.
  async queue() {
    const sent = new Set();
    const server = await proxy((request) => (request.url.includes("/stuck") && sent.add(request.url) ? forever : true));
    const client = connect(server.address);
    await client.map("texts").put("k", "v");
    const stop = new AbortController();
    const patient = connect(server.address, { timeout: 600_000 }); // It shares the limits, and its calls outlast the case.
    const flood = (name) =>
      times(400, (i) =>
        patient
          .map(name)
          .put(i, 1, { signal: stop.signal })
          .catch((e) => equal(e, stop.signal.reason)),
      );
    const stuck = flood("stuck1");
    await waitUntil(() => sent.size === 200);
    equal(await client.map("texts").get("k"), "v");
    stuck.push(...flood("stuck2"));
    await waitUntil(() => sent.size === 256);

    const impatient = connect(server.address, { timeout: 1000 }).map("texts");
    await assert.rejects(impatient.put("late", "v"), { code: "unavailable", effect: "none", message: /^not sent/ });
    await client.lock("nightly", () => sleep(2000), { lease: 3000 });
    equal((await all(client.map("texts").follow(), 2))[1].key, "k");
    equal(await client.call("double", 2), 4);
    await net.queue("jobs").push("job");
    const worked = new AbortController();
    await client.queue("jobs").runPool(() => worked.abort(), { signal: worked.signal });
    equal((await net.queue("jobs").stats()).taken, 0);

    equal(sent.size, 256);
    stop.abort();
    await Promise.all(stuck);
    equal(await client.map("texts").get("late"), undefined);
  },

  // The queue accepts 131,072 calls of all collections, and rejects the next one at once.
  async full_queue() {
    const client = connect(await listen(() => {}), { timeout: 600_000 });
    let failed = 0;
    for (let i = 0; i < 256 + 131_072; i++)
      client
        .map("m" + (i % 2))
        .get("k")
        .catch(() => failed++);
    await assert.rejects(client.map("m0").get("k"), { code: "unavailable", effect: "none", message: /^not sent/ });
    equal(failed, 0);
  },

  // A function at its limit delays no other function, and its queued calls lose the time that they wait.
  async queued_functions() {
    let release;
    const released = new Promise((resolve) => (release = resolve));
    const timeouts = new Map(); // by argument
    // With a real server, the calls and their probes would need 3,000 connections, which is too slow on a busy host.
    globalThis.fetch = async (target, { body }) => {
      const { pathname, searchParams } = new URL(target);
      if (pathname.endsWith("/outer")) {
        timeouts.set(JSON.parse(body), parseInt(searchParams.get("timeout")));
        await released;
      }
      return Response.json({}, { headers: { "Mosaik-Server": "a" } });
    };
    const client = connect(url, { timeout: 120_000 });
    const calls = times(1001, (i) => client.call("outer", i));
    await waitUntil(() => timeouts.size === 1000);
    await client.call("inner");
    await assert.rejects(client.call("outer", "late", { timeout: 1000 }), { effect: "none", message: /^not sent/ });
    release();
    await Promise.all(calls);
    assert(timeouts.size === 1001 && timeouts.get(1000) < 119_600, `the timeout is ${timeouts.get(1000)} ms`);
  },

  // A call that cannot fail over avoids a silent server, although another client has queued calls.
  async probe_with_backlog() {
    let frozen = false;
    const isStuck = (request) => request.url.includes("/stuck");
    const first = await proxy((request) => (frozen || isStuck(request) ? forever : true));
    const second = await proxy((request) => (isStuck(request) ? forever : true));
    const [client, other] = times(2, () => connect([first.address, second.address], { timeout: 120_000 }));
    equal(await client.call("double", 1), 2);
    for (const get of times(201, () => other.map("stuck").get("k"))) get.catch(() => {});
    await sleep(1500); // The latest response is no longer fresh.
    frozen = true;
    equal(await client.call("double", 2), 4);
  },

  // Below the limit, all calls are in flight at once. The proxy responds only when it has all of them.
  async distant() {
    const keys = new Set();
    let release;
    const complete = new Promise((resolve) => (release = resolve));
    const server = await proxy((request) => (keys.add(request.url).size === 200 ? release() : complete));
    await Promise.all(times(200, (i) => connect(server.address).map("texts").get(i)));
  },

  // Requests that hedge in vain do not keep a burst from leaving a silent server.
  async failover() {
    let frozen = false;
    const isStuck = (request) => request.url.includes("/stuck");
    const first = await proxy((request) => (frozen || isStuck(request) ? forever : true));
    const second = await proxy((request) => (isStuck(request) ? forever : true));
    const client = connect([first.address, second.address], { timeout: 600_000 });
    await client.map("texts").put("k", "v");
    for (const get of times(80, () => client.map("stuck").get("k"))) get.catch(() => {});
    await waitUntil(() => second.count(/stuck/) >= 32);
    frozen = true;
    const signal = AbortSignal.timeout(40_000); // long before the stuck calls end
    await Promise.all(times(500, () => client.map("texts").get("k", { signal })));
  },

  // A burst fails over to servers that are slower than the hedge delay, and leaves one that serves only stale reads.
  async slow_failover() {
    let partitioned = false;
    const first = await proxy((request) => (partitioned && !request.url.includes("strong=false") ? forever : true));
    const second = await proxy(() => sleep(2500));
    const map = connect([first.address, second.address], { timeout: 60_000 }).map("texts");
    await map.put("k", "v");
    partitioned = true;
    setInterval(() => map.get("k", { strong: false }), 100);
    await Promise.all(times(400, (i) => map.put(i, "v")));
  },

  // The reason of a pool's signal must not claim that an abandoned write has had no effect.
  async abandoned_write() {
    const silent = connect((await proxy((request) => (request.method === "GET" ? true : forever))).address);
    await net.queue("jobs").push("job");
    const stop = new AbortController();
    let error;
    const handler = async ({ signal }) => {
      error = await silent
        .map("values")
        .add("k", 1, { signal })
        .catch((e) => e);
      stop.abort();
    };
    await net.queue("jobs").runPool(handler, { timeout: 2000, signal: stop.signal });
    equal([error.code, error.effect], ["deadline_exceeded", "unknown"]);
  },

  // Next.js throws from fetch to learn that a page is dynamic.
  async framework_error() {
    const error = Object.assign(new Error("Dynamic server usage"), { digest: "DYNAMIC_SERVER_USAGE" });
    let calls = 0;
    globalThis.fetch = async () => (calls++, Promise.reject(error));
    await assert.rejects(net.map("texts").get("k"), (e) => e === error);
    await assert.rejects(net.map("texts").put("k", "v"), (e) => e === error);
    equal(calls, 2);
  },

  async iterator_return() {
    const server = await proxy();
    const client = connect(server.address);
    const streams = () => server.count(/follow|tail/);
    const ends = async (events) => {
      const pending = events.next();
      await waitUntil(() => streams() === 1);
      equal(await events.return(), { value: undefined, done: true });
      equal((await pending).done, true);
      await waitUntil(() => streams() === 0);
    };
    await ends(client.map("texts").follow({ changes: true }));
    await ends(client.log("orders").tail());
    await ends(client.stream("quiet").items());
    await client
      .log("orders")
      .cursor("c")
      .hold((cursor) => ends(cursor.tail()));

    const silent = connect(await listen(() => {}));
    for (const events of [silent.follow("status"), silent.callStream("count", 1)]) {
      const pending = events.next();
      await sleep(50);
      await events.return();
      equal((await pending).done, true);
    }
  },

  // A web server forwards a subscription to each visitor, and the visitors leave.
  async visitors_leave() {
    const server = await proxy();
    const map = connect(server.address).map("texts");
    const lines = async function* (events) {
      for await (const event of events) yield JSON.stringify(event) + "\n";
    };
    const site = await listen((request, response) => {
      const events = map.followKey(request.url);
      response.on("close", () => events.return()); // The generator lines passes return on only after its next event.
      pipeline(Readable.from(lines(events)), response).catch(() => {});
    });
    for (let i = 0; i < 5; i++) {
      const [response] = await once(http.get(`${site}/order${i}`), "response");
      for await (const part of response) if (String(part).includes("ready")) break;
    }
    await waitUntil(() => server.count(/follow/) === 0);

    const readable = Readable.from(map.follow({ changes: true })).resume();
    await waitUntil(() => server.count(/follow/) === 1);
    readable.on("error", () => {}).destroy(new Error("the visitor has left"));
    await waitUntil(() => server.count(/follow/) === 0);
  },

  async update_ttl() {
    await assert.rejects(
      net.map("values").update("k", () => 1, { ttl: 500 }),
      { field: "ttl" },
    );
  },

  async send_alone() {
    const stream = connect(undefined, { timeout: 6000 }).stream("alone");
    await assert.rejects(stream.send(1), { code: "unavailable", effect: "none", message: /no consumer/ });
  },

  // Every method that sends a request ends with its signal.
  async signals() {
    const client = connect(await listen(() => {}));
    const log = client.log("l");
    const targets = [client, log, log.cursor("c"), log.workers("w"), client.stream("s")];
    targets.push(...["map", "set", "list", "cell", "queue"].map((kind) => client[kind]("c")));
    const run = () => {};
    // The arguments before the options. For other methods, each required argument is 1.
    const special = {
      ...{ lock: ["l", run], keyedLock: ["l", 1, run], putEphemeral: [1, 1, run], hold: [run], run: [run] },
      ...{ runPool: [run], work: [run], serve: ["f", run], call: ["f", 1], callStream: ["f", 1], update: [1, run] },
      ...{ createCollection: ["map", "m", {}], configureCollection: ["map", "m", {}], setPolicy: [{}], txn: [{}] },
      ...{ setRetention: [{}], putLeased: [1, 1, 1000], extendLease: [1, 1000], deletePrefix: ["p"], sequence: ["s"] },
      ...{ followPrefix: ["p"], getMany: [[1]], appendBatch: [[1]], appendIf: [1, [1]] },
      ...{ "Network.follow": ["status"], "MosaikMap.add": [1, 1], "Cell.add": [1] },
    };
    const handles = [
      "constructor",
      "map",
      "set",
      "list",
      "cell",
      "once",
      "queue",
      "log",
      "stream",
      "cursor",
      "workers",
    ];
    const stop = new AbortController();
    const pending = new Map();
    for (const target of targets) {
      const classes = [Object.getPrototypeOf(target), Object.getPrototypeOf(Object.getPrototypeOf(target))];
      for (const name of new Set(classes.filter((c) => c !== Object.prototype).flatMap(Object.getOwnPropertyNames))) {
        if (name.startsWith("_") || handles.includes(name)) continue;
        const id = `${target.constructor.name}.${name}`;
        const [head] = String(target[name]).split(/\) \{\n/, 1);
        const required = head.endsWith("options") || (/\}$/.test(head) && !/= \{\}$/.test(head)) ? 1 : 0;
        const args = special[id] ?? special[name] ?? times(target[name].length - required, () => 1);
        const result = target[name](...args, { signal: stop.signal, ...(name === "pushUnique" && { key: 1 }) });
        const outcome = Promise.resolve(result.next?.() ?? result).catch((e) =>
          equal(e, stop.signal.reason, id + ": " + e),
        );
        pending.set(
          id,
          outcome.then(() => pending.delete(id)),
        );
      }
    }
    await sleep(200);
    assert(pending.size > 90, `only ${pending.size} calls are waiting`);
    stop.abort();
    await Promise.race([Promise.all(pending.values()), sleep(15_000)]);
    equal([...pending.keys()], []);
  },

  async availability() {
    await net.map("texts").put("first", "v");
    let up = false;
    const sockets = new Set();
    const server = await proxy((request) => up && sockets.add(request.socket));
    const map = connect(server.address).map("texts");
    const record = (options) => {
      const kinds = [];
      (async () => {
        for await (const { kind } of map.follow(options)) kinds.push(kind);
      })();
      return kinds;
    };
    const [plain, changes] = [record({}), record({ changes: true })];
    const [asked, askedChanges] = [record({ availability: true }), record({ changes: true, availability: true })];
    const last = (kind) => waitUntil(() => asked.at(-1) === kind && askedChanges.at(-1) === kind);
    await last("offline");
    equal([plain, changes], [[], []]);
    up = true;
    await last("online");
    await waitUntil(() => server.count(/follow/) === 4 && plain.includes("ready"));
    up = false;
    for (const socket of sockets) socket.destroy();
    await last("offline");
    await net.map("texts").put("k", "v");
    up = true;
    await last("online");
    equal(asked, ["offline", "reset", "put", "ready", "online", "offline", "put", "online"]);
    equal(askedChanges, ["offline", "ready", "online", "offline", "put", "online"]);
    assert(!changes.includes("offline"));
  },
};

await scenarios[process.argv[2]]();
process.stdout.write("done\n", () => process.exit()); // The servers of a scenario are still listening.
