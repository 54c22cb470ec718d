// The scenarios of outages_linux_test.go and availability_linux_test.go.
import assert from "node:assert/strict";
import resolver from "node:dns";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "./mosaik.mjs";
import { equal, fails, input, waitUntil } from "./support.mjs";

const [scenario, name] = [process.argv[2], process.argv[3] + process.argv[2]];
const urls = process.env.MOSAIK_WEB_URL.split(",");
const m = connect(urls, { timeout: 20_000 }).map("m");

async function disk() {
  const token = await connect()
    .map("m")
    .putLeased(name + " lease", 1, 60_000);
  for (let i = 1; i < 6; i++) equal(await m.add(name), i);
  await fails("resource_exhausted", "none", "", () => connect(urls[0]).map("m").add(name));
  console.log("written");
  await input();
  await m.extendLease(token, 60_000);
  const started = performance.now();
  await fails("resource_exhausted", "none", "", () => m.add(name));
  assert(performance.now() < started + 15_000, "the write waited for its timeout");
  equal(await m.get(name), 5);
}

async function follow() {
  let ready = false;
  let events = m.follow({ changes: scenario === "follow-changes" });
  if (scenario === "follow-stream") events = connect().follow(["maps/m", "streams/s"]);
  for await (const { kind, key } of events) {
    ready ||= kind === "ready";
    if (ready) console.log(key ? `${kind} ${key}` : kind);
    if (ready && scenario === "follow-slow") await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

/** Resolve all names to loopback while the state is "up". Other states are "silent" and the error codes of a lookup. */
function mockNameServer() {
  const { lookup } = resolver;
  const server = { state: "up", failures: 0 };
  resolver.lookup = (_, options, done) => {
    const code = server.state;
    if (code === "up") return lookup("127.0.0.1", options, done);
    if (code === "silent") return;
    server.failures++;
    setImmediate(done, Object.assign(new Error("getaddrinfo " + code), { code, syscall: "getaddrinfo" }));
  };
  return server;
}

/** Make the name server fail, and read until the client has noticed. @param {ReturnType<typeof mockNameServer>} server */
async function startOutage(server) {
  server.state = "EAI_AGAIN";
  await waitUntil(() => m.get(name).then(() => server.failures > 0));
}

async function dns() {
  const server = mockNameServer();
  equal(await m.add(name), 1);
  console.log("resolved");
  await input();
  server.state = scenario === "dns-silent" ? "silent" : scenario === "dns-noname" ? "ENOTFOUND" : "EAI_AGAIN";
  equal(await m.add(name), 2);
  server.state = "silent";
  await sleep(1100); // The next request starts a new lookup.
  equal(await m.add(name), 3);
  process.exit(); // Connections are still waiting for the silent name server.
}

/** A client that has only read knows its network too. */
async function reader() {
  const server = mockNameServer();
  equal(await m.get(name), undefined);
  console.log("resolved");
  await input();
  server.state = "ENOTFOUND";
  equal(await m.get(name), undefined);
}

async function deleted() {
  const server = mockNameServer();
  equal(await m.add(name), 1);
  if (scenario === "deleted-outage") await startOutage(server);
  console.log("written");
  await input();
  server.state = "ENOTFOUND";
  await sleep(1100); // The client uses the result of a lookup for one second.
  await fails("unavailable", "none", "", () => connect(urls, { timeout: 2000 }).map("m").add(name));
  server.state = "EAI_AGAIN";
  await fails("unavailable", "none", "", () => connect(urls, { timeout: 2000 }).map("m").add(name));
}

async function dispatchers() {
  const server = mockNameServer();
  equal(await m.add(name), 1);
  await startOutage(server);

  const [globals, key] = [/** @type {any} */ (globalThis), Symbol.for("undici.globalDispatcher.1")];
  const Agent = globals[key].constructor;
  const { hostname, port } = new URL(urls[0]);
  const hosts = new Set();
  /** @param {{hostname: string}} target @param {(error: null, socket: net.Socket) => void} done */
  const tunnel = (target, done) => {
    hosts.add(target.hostname);
    const socket = net.connect(Number(port), "127.0.0.1", () => done(null, socket));
  };
  const newDispatch = () => Agent.prototype.dispatch.bind(new Agent({ connect: tunnel }));
  const intercepted = newDispatch();
  for (const [kind, dispatcher] of Object.entries({
    "other class": { dispatch: newDispatch() }, // such as EnvHttpProxyAgent
    connector: new Agent({ connect: tunnel }),
    factory: new Agent({ factory: () => new Agent({ connect: tunnel }) }),
    interceptor: new Proxy(new Agent(), { get: (agent, key) => (key === "dispatch" ? intercepted : agent[key]) }),
  })) {
    hosts.clear();
    globals[key] = dispatcher;
    equal(await m.get(name), 1);
    equal([kind, ...hosts], [kind, hostname]);
  }
  process.exit(); // The sockets of the tunnels are still open.
}

async function exit() {
  // An unreferenced timer does not fire in a script that exits in time. This keeps that true on a busy host.
  const { setTimeout } = globalThis;
  globalThis.setTimeout = (...args) => {
    const timer = setTimeout(...args);
    return Object.assign(timer, { unref: () => clearTimeout(timer) });
  };
  resolver.lookup = (host) => {
    console.error(`the client looked up ${host}`);
    process.exit(1);
  };
  equal(await m.get(name), 1);
}

async function detached() {
  const token = await m.putLeased(name, "a", 2000);
  const other = connect(urls[2]).map("m");
  await other.extendLease(token, 60_000);
  await other.updateLeased(token, "b");
  await fails("invalid_argument", "none", "lease", () => m.extendLease(token, 7_200_000));
  await fails("invalid_argument", "none", "lease", () => m.putLeased(name + " zero", 1, 0));
  await fails("aborted", "none", "", () => m.putLeased(name, "c", 2000));
  const abandoned = await m.putLeased(name + " abandoned", 1, 2000);
  await waitUntil(async () => (await m.get(name + " abandoned")) === undefined);
  await fails("aborted", "none", "", () => m.extendLease(abandoned, 2000));
  equal(await m.get(name), "b");
  await m.releaseLease(token);
  equal(await m.get(name), undefined);
  await fails("aborted", "none", "", () => m.updateLeased(token, "d"));
  await fails("aborted", "none", "", () => m.releaseLease(token));
}

await { disk, follow, dns, reader, deleted, dispatchers, exit, detached }[scenario.split("-")[0]]();
