// The scenarios of outages_linux_test.go and availability_linux_test.go.
import assert from "node:assert/strict";
import resolver from "node:dns";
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

await { disk, follow, exit, detached }[scenario.split("-")[0]]();
