// The scenarios of dns_test.go: dns.mjs TRUST SCENARIO ARGUMENT.
import dns from "node:dns";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import tls from "node:tls";
import { connect } from "./mosaik.mjs";
import { equal, fails, input, waitUntil } from "./support.mjs";

const [trust, scenario, argument] = process.argv.slice(2);
const lookupInterval = 1100; // The client uses the result of a lookup for one second.

// All names resolve to loopback while the state is "up". Other states are "silent", "fails" and "noname".
const server = { state: "up", resolved: new Set() };
const { lookup } = dns;
dns.lookup = (host, options, done) => {
  if (server.state === "silent") return;
  if (server.state === "up") {
    server.resolved.add(host);
    return lookup("127.0.0.1", options, done);
  }
  const code = server.state === "noname" ? "ENOTFOUND" : "EAI_AGAIN";
  setImmediate(done, Object.assign(new Error("getaddrinfo " + code), { code, syscall: "getaddrinfo" }));
};

new Headers(); // Node.js loads undici on first use.
const globals = /** @type {any} */ (globalThis);
const [legacyKey, key] = [1, 2].map((version) => Symbol.for(`undici.globalDispatcher.${version}`));
const [Wrapper, Agent] = [globals[legacyKey].constructor, globals[key].constructor];
/** Do the same as the function of undici, which Node.js does not export. @param {unknown} dispatcher */
function setGlobalDispatcher(dispatcher) {
  [globals[legacyKey], globals[key]] = [new Wrapper(dispatcher), dispatcher];
}
if (trust === "none") process.env.NODE_TLS_REJECT_UNAUTHORIZED = "0";
if (trust === "any-name")
  setGlobalDispatcher(new Agent({ connect: { ca: readFileSync(argument), checkServerIdentity() {} } }));

async function failover() {
  await waitUntil(() => server.resolved.size === 2);
  console.log("resolved");
  await input();
  for (server.state of [argument, "silent"]) {
    await sleep(lookupInterval);
    equal(await m.get("k"), { network: "shop" });
  }
}

async function deleted() {
  await sleep(lookupInterval);
  console.log("resolved");
  await input();
  server.state = "noname";
  await fails("unavailable", "none", "", () => connect("", { timeout: 1000 }).map("m").get("k"));
}

async function dispatchers() {
  console.log("resolved");
  server.state = "fails";
  await sleep(lookupInterval);
  await m.get("k");

  const { hostname, port } = new URL(process.env.MOSAIK_WEB_URL);
  const hosts = new Set();
  /** @param {{hostname: string}} target @param {(error: null, socket: tls.TLSSocket) => void} done */
  const tunnel = (target, done) => {
    hosts.add(target.hostname);
    const socket = tls.connect(Number(port), "127.0.0.1", { servername: hostname }, () => done(null, socket));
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
    setGlobalDispatcher(dispatcher);
    await m.get("k");
    equal([kind, ...hosts], [kind, hostname]);
  }
}

const net = connect("", { timeout: 20_000 });
const m = net.map("m");
await net.map("first").get("k");
await { failover, deleted, dispatchers }[scenario]();
process.exit(); // Connections may still be waiting for the silent name server.
