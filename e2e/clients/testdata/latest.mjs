// Reads a stream with the policy KeepLatest slowly. The arguments are "blocking" or "async", and the last price.
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { connect } from "./mosaik.mjs";

const last = Number(process.argv[3]);
const shown = { a: 0, b: 0 };
let reads = 0;
for await (const quote of connect().stream("prices").items()) {
  assert.ok(quote.Cents >= shown[quote.Symbol]);
  shown[quote.Symbol] = quote.Cents;
  assert.ok(++reads < last, `read ${reads} items to reach ${quote.Cents}`);
  if (shown.a === last && shown.b === last) break;
  if (process.argv[2] === "async") await setTimeout(100);
  else Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
}
