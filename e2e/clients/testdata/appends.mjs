// The cases of appends_test.go: appends.mjs CASE.
import assert from "node:assert/strict";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { connect, LogFullError, MosaikError } from "./mosaik.mjs";
import { all, equal, waitUntil } from "./support.mjs";

const [net, name] = [connect(), "js-" + process.argv[2]];
await net.createCollection("log", name);
const log = net.log(name);
const times = (count, call) => Array.from({ length: count }, (_, i) => call(i));
const stored = async () => new Map((await all(log.read())).map((item) => [item.offset, item]));

const [urls, original] = [[], fetch];
globalThis.fetch = (url, options) => (urls.push(String(url)), original(url, options));
const count = (part) => urls.filter((url) => url.includes(part)).length;

const storedValues = async () => new Map([...(await stored())].map(([offset, item]) => [offset, item.value]));

// The proxy loses a response to the request with the marker, and rejects its retries.
async function rejectedRetries() {
  const values = [...times(20, (i) => i), "marker"];
  const spans = await Promise.all(values.map((value) => log.append(value)));
  equal(await storedValues(), new Map(spans.map((span, i) => [span.first, values[i]])));
}

const cases = {
  applied_before_rejection: rejectedRetries,
  delayed_beyond_rejection: rejectedRetries,

  // An item that is nested too deeply fails alone. The proxy loses a response to the request with the marker.
  async bad_neighbor() {
    const values = [...times(20, (i) => i), "marker", JSON.parse("[".repeat(120) + "]".repeat(120))];
    const spans = await Promise.all(values.map((value) => log.append(value).catch((e) => e)));
    const { code, effect } = spans.pop();
    equal([code, effect], ["invalid_argument", "none"]);
    equal(await storedValues(), new Map(spans.map((span, i) => [span.first, values[i]])));
  },

  // Concurrent appends share requests, and each gets its own offsets and keeps its trace.
  async shared() {
    const trace = { traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01" };
    await log.append("first");
    const spans = await Promise.all(
      times(500, (i) => log.appendBatch(Array(1 + (i % 3)).fill(i), i % 10 ? {} : { trace })),
    );
    assert(count("/batch") < 50, `${count("/batch")} requests`);
    const items = await stored();
    equal(items.size, 1 + 999);
    for (const [i, { first, last }] of spans.entries()) {
      const own = times(last - first + 1, (n) => items.get(first + n)).map((item) => [item.value, "trace" in item]);
      equal(own, Array(1 + (i % 3)).fill([i, i % 10 === 0]));
    }
  },

  // Tasks that append in a loop send one request in each round.
  async rounds() {
    await log.append("first");
    const before = count("/batch");
    await Promise.all(times(10, async (i) => [await log.append(i), await log.append(i), await log.append(i)]));
    equal(count("/batch") - before, 3);
  },

  // An oversized item and a log that is nearly full fail only the appends that would fail alone.
  async own_errors() {
    await log.setRetention({ keepBytes: 10_000, keepUnread: true });
    await log.cursor("slow").seek("oldest");
    const values = [...times(20, (i) => String(i).padStart(1000)), "x".repeat(5_000_000)];
    const append = (value) => log.append(value).catch((e) => e);
    // The first item goes alone, because a log without unread items accepts an append of any size.
    const results = [await append(values[0]), ...(await Promise.all(values.slice(1).map(append)))];
    equal(results.pop().status, 413);
    const items = await stored();
    assert(items.size >= 8 && items.size <= 10, `${items.size} items`);
    for (const [i, result] of results.entries())
      assert(result instanceof LogFullError ? result.effect === "none" : items.get(result.first).value === values[i]);
    equal(results.filter((result) => result.first).length, items.size);
  },

  // A canceled append does not affect the others, and is not sent if its batch was still open.
  async own_cancellation() {
    await log.append("first");
    const controllers = times(10, () => new AbortController());
    const results = Promise.all(controllers.map(({ signal }, i) => log.append(i, { signal }).catch((e) => e)));
    controllers[1].abort("early");
    await nextTurn();
    controllers[2].abort("late");
    const [spans, items] = [await results, await stored()];
    equal(
      spans.map((span) => items.get(span.first)?.value ?? span),
      [0, "early", "late", 3, 4, 5, 6, 7, 8, 9],
    );
    assert(![...items.values()].some((item) => item.value === 1));
  },

  // Concurrent appends end while a test has replaced the timers, and an aborted one does not claim to have had no effect.
  async fake_timers() {
    await log.append("first");
    const [controller, realImmediate, first] = [new AbortController(), setImmediate, log.append(1)];
    await null; // The next appends find that one in flight.
    globalThis.setImmediate = () => {};
    const [second, aborted] = [{}, { signal: controller.signal }].map((options) => log.append(1, options));
    globalThis.setImmediate = realImmediate;
    await first;
    controller.abort(new MosaikError(404, {}));
    await assert.rejects(aborted, { effect: "unknown" });
    await second;
  },

  // A cursor that keeps up with a slow producer opens no tail for each batch.
  async live_cursor() {
    const stop = new AbortController();
    let handled = 0;
    const reader = log.cursor("c").run((batch) => void (handled += batch.length), { signal: stop.signal });
    for (let i = 0; i < 20; i++) {
      await sleep(i === 10 ? 2500 : 30);
      await log.append(i);
      await waitUntil(() => handled > i);
    }
    stop.abort();
    await reader;
    assert(count("/tail") < 10, `${count("/tail")} tails`);
  },
};

await cases[process.argv[2]]();
