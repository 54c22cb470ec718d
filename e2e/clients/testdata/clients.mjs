// Exercises the whole API of mosaik.mjs against the network of TestClients.
import assert from "node:assert/strict";
import { connect } from "./mosaik.mjs";
import { all, equal, fails } from "./support.mjs";

const net = connect();

async function first(events) {
  for await (const event of events) return event;
}

const texts = net.map("texts");
for (const key of ["a b", "ä/ö", "..", "", '"quoted"', "7", "%2F", "🙂"]) {
  for (const value of ["", "line\nline", "\\ \" '", "🙂 <b>", "x".repeat(100_000)]) {
    await texts.put(key, value);
    equal(await texts.get(key), value);
  }
  equal((await first(texts.followKey(key))).kind, "reset");
}
equal((await all(texts.items())).length, 8);
equal(
  (await all(texts.items({ prefix: "ä" }))).map(([key]) => key),
  ["ä/ö"],
);
await texts.put("7", "seven");
equal(await texts.getMany([7, "absent", "7"]), ["seven", undefined, "seven"]);
equal(await texts.getMany(new Set()), []);
await fails("invalid_argument", "none", "keys", () => texts.getMany(Array(10_000).fill("k".repeat(110))));
const under = texts.followPrefix("ä/");
for (const key of [undefined, "ä/ö", undefined]) equal((await under.next()).value.key, key);
for (const prefix of ["%", "ä/"]) equal((await texts.deletePrefix(prefix)).value, 1);
const deleted = await first(under);
equal([deleted.kind, deleted.key], ["deleted", "ä/ö"]);
await fails("invalid_argument", "none", "prefix", () => texts.deletePrefix(""));
await fails("invalid_argument", "none", "prefix", async () => texts.followPrefix(undefined));
equal((await texts.delete("7")).ok, true);
equal(await texts.get("7"), undefined);
await fails("invalid_argument", "none", "", () => texts.put("a b", { no: "text" }));
await fails("not_found", "none", "", () => net.map("tests").get("a"));

const numbers = net.map("numbers");
await numbers.put(1, 2n ** 53n + 1n);
equal(await numbers.get(1), 2n ** 53n + 1n);
equal(await numbers.add(1, -2), Number.MAX_SAFE_INTEGER);
await Promise.all(Array.from({ length: 8 }, () => numbers.update(2, (n = 0) => n + 1)));
equal(await numbers.get(2, { strong: true }), 8);

const price = net.cell("price");
await price.put({ Symbol: "ETH", Cents: 183400 });
equal((await price.get()).Cents, 183400);
await fails("invalid_argument", "none", "Cents", () => price.put({ Symbol: "ETH", Cents: "many" }));

const names = net.set("names");
equal(
  [await names.add("ann"), await names.add("ann"), await names.has("ann"), await names.has("bob")],
  [true, false, true, false],
);
equal([await all(names.items()), await names.remove("ann")], [["ann"], true]);

const lines = net.list("lines");
for (const line of ["b", "c"]) await lines.append(line);
await lines.insert(0, "a");
await lines.put(2, "d");
await fails("invalid_argument", "none", "position", () => lines.insert("clear", "x"));
await fails("invalid_argument", "none", "position", () => lines.put("../../maps/texts/a", "x"));
await fails("invalid_argument", "none", "name", () => net.list(".").pop());
equal([await all(lines.items()), await lines.get(1), await lines.get(7)], [["a", "b", "d"], "b", undefined]);
equal([(await lines.pop()).value, (await lines.pop({ last: true })).value, (await lines.clear()).value], ["a", "d", 1]);

equal(await net.call("double", 21), 42);
equal(await all(net.callStream("count", 3)), [0, 1, 2]);
await net.stream("notes").send({ text: "hello" });
await fails("out_of_range", "applied", "", () => net.call("double", -1));

const jobs = net.queue("jobs"),
  ended = new AbortController(),
  done = [];
await jobs.push("later", { priority: 1 });
await jobs.push("first", { key: "k", priority: 2 });
await jobs.work(
  (job) => {
    if (job.value === "first" && job.attempt === 1) throw new Error("once more, please");
    done.push(job.value);
    if (done.length === 2) ended.abort();
  },
  { lease: 20_000, signal: ended.signal },
);
equal(done.toSorted?.() ?? [...done].sort(), ["first", "later"]);
equal(await all(jobs.items()), []);

const token = await net.lock(
  "nightly",
  async (held) => {
    await fails("aborted", "none", "", () =>
      net.lock("nightly", () => assert.fail("the lock has two holders"), { wait: 0 }),
    );
    return held.token;
  },
  { wait: 5000, lease: 20_000 },
);
assert((await net.lock("nightly", (held) => held.token, { wait: 5000 })) > token);

// A lost lock throws after its function returns, unless the function itself has thrown.
const spy = connect(),
  ask = spy._transport.ask.bind(spy._transport);
let response;
spy._transport.ask = async (...request) => (response = await ask(...request));
const release = () => ask({ method: "POST", path: `locks/nightly/leases/${response.id}/release` });
await fails("aborted", "unknown", "", () => spy.lock("nightly", release));
await assert.rejects(
  spy.lock("nightly", () => release().then(() => Promise.reject(new RangeError()))),
  RangeError,
);

// A worker that is stopped while it waits takes no further job.
const stop = new AbortController(),
  taken = [],
  idle = jobs.work((job) => taken.push(job.value), { signal: stop.signal });
stop.abort();
await jobs.push("too late");
await idle;
equal(taken, []);

// The test adds to a number 20 times, and restarts the server meanwhile.
console.log("restart");
const seen = [];
for await (const event of numbers.follow()) {
  if (event.kind !== "put" || event.key !== 3) continue;
  seen.push(event.new);
  if (event.new === 20) break;
}
equal(
  seen,
  Array.from({ length: seen.length }, (_, i) => seen[0] + i),
);
equal(await numbers.add(3), 21); // No write was in flight when the server stopped.
console.log("ok");
