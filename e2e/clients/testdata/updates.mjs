// The contended updates of features_test.go.
import assert from "node:assert/strict";
import { mock } from "node:test";
import { connect } from "./mosaik.mjs";
import { equal } from "./support.mjs";

const net = connect();
await net.createCollection("map", "js-updates");
const counts = net.map("js-updates");
await counts.put("nested", 0);

// An update that has the turn does not block the others forever, even if its function waits for one of them.
let attempts = 0;
await counts.update("nested", async (n) => {
  if (++attempts < 3) await counts.update("nested", (m) => m + 10);
  return n + 1;
});
equal(await counts.get("nested", { strong: true }), 21);

// On a busy host, the wait for a turn could time out, so the client's timers are slowed down.
const realTimeout = setTimeout;
mock.method(globalThis, "setTimeout", (/** @type {() => void} */ run, time = 0) => realTimeout(run, 30 * time));

// Each update makes one attempt out of turn, which can also cause a conflict for one attempt of another update.
const tasks = 40;
let calls = 0;
function increment(n = 0) {
  calls++;
  return n + 1;
}
await Promise.all(Array.from({ length: tasks }, () => counts.update("shared", increment)));
equal(await counts.get("shared", { strong: true }), tasks);
assert(calls <= 3 * tasks, `${tasks} updates have made ${calls} attempts`);
