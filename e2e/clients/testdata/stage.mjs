// The stage of features_test.go.
import assert from "node:assert/strict";
import { connect, MosaikError } from "./mosaik.mjs";
import { all, equal } from "./support.mjs";

const net = connect();
await net.createCollection("log", "js-lines");
await net.createCollection("log", "js-words");
await net.createCollection("map", "js-counts");
const [lines, words, counts] = [net.log("js-lines"), net.log("js-words"), net.map("js-counts")];
const [cursor, stop] = [lines.cursor("split"), new AbortController()];
const failures = [new Error("crash"), new MosaikError(503, { message: "an outage" })];
/** @type {number[][]} */
const batches = [];

/** @type {Parameters<typeof cursor.run>[0]} */
async function split(batch) {
  const output = batch.flatMap((line) => line.value.split(" "));
  await batch.step(words, "words").appendBatch(output);
  if (failures.length) throw failures.pop();
  await batch.step(counts, "counts").txn({ add: { lines: batch.length, words: output.length } });
  batches.push(batch.map((line) => line.offset));
  if (batches.length === 2) setTimeout(() => lines.append("end"), 200); // usually while the stage waits
  if (batches.length === 3) setTimeout(() => stop.abort(), 200);
}

await lines.appendBatch(["to be", "or", "not to", "be"]);
await assert.rejects(cursor.run(split, { batchSize: 2 }), /crash/);
await cursor.run(split, { signal: stop.signal });
equal(batches, [[1, 2], [3, 4], [5]]);
equal((await all(words.read())).map((item) => item.value).join(" "), "to be or not to be end");
equal(Object.fromEntries(await all(counts.items())), { lines: 5, words: 7 });
const { lag, reader } = await cursor.info();
equal([lag, reader], [0, ""]);

// A second write for the same items ends run, even if the handler ignores its error.
await net.createCollection("log", "js-twice");
await net.createCollection("log", "js-twice-in");
await net.log("js-twice-in").appendBatch(["a", "b"]);
const copier = net.log("js-twice-in").cursor("copy");
const out = net.log("js-twice");
/** @type {Parameters<typeof cursor.run>[0]} */
const loop = (batch) => Promise.allSettled(batch.map((line) => batch.step(out, "loop").append(line.value)));
for (let run = 0; run < 2; run++) {
  await assert.rejects(copier.run(loop, { signal: AbortSignal.timeout(30_000) }), {
    code: "invalid_argument",
    effect: "none",
    message: /other names/,
  });
  equal((await copier.info()).lag, 2);
}
const done = new AbortController();
await copier.run(
  async (batch) => {
    for (const line of batch) await batch.step(out, `each ${line.offset}`).append(line.value);
    await batch.step(out, "other").append("end");
    done.abort();
  },
  { signal: done.signal },
);
equal((await all(out.read())).map((item) => item.value).join(" "), "a a b end");

// A repeated batch does not have the changes that the handler has made to its items.
await net.createCollection("log", "js-changed");
const original = () => ({ ...JSON.parse('{"__proto__": {"n": 1}}'), list: [{ id: 2n ** 60n }], none: null });
await net.log("js-changed").append(original());
const repeated = new AbortController();
let attempts = 0;
/** @type {Parameters<typeof cursor.run>[0]} */
function change([{ value }]) {
  equal(value, original());
  value["__proto__"].n++;
  value.list[0].id++;
  if (++attempts === 1) throw new MosaikError(503, { message: "an outage" });
  repeated.abort();
}
await net.log("js-changed").cursor("change").run(change, { signal: repeated.signal });
equal(attempts, 2);
