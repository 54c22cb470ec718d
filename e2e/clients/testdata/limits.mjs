// The client of the tests in limits_test.go: limits.mjs sizes|timeout|place.
import assert from "node:assert/strict";
import { connect } from "./mosaik.mjs";

const limit = 4 << 20;
const net = connect();
const texts = net.map("texts");

if (process.argv[2] === "sizes") {
  const rest = "x".repeat(limit - 256);
  await texts.put("k", "a" + rest);
  await texts.update("k", (old) => "b" + old.slice(1));
  assert((await texts.get("k")) === "b" + rest);
  const message = new RegExp(`${limit} bytes: it has 41943`);
  await assert.rejects(net.stream("unread").send("x".repeat(limit + 4)), { status: 413, effect: "none", message });
} else if (process.argv[2] === "timeout") {
  net._transport.timeout = net._transport.cluster.timeout = 3000; // Shorten the default.
  await assert.rejects(texts.put("k", "x".repeat(200_000)), { code: "unavailable" });
} else {
  await net.lock("nightly", async () => {});
}
