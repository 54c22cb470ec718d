// Assertions for the test scripts.
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

export const equal = assert.deepEqual;

/** @param {string} code @param {string} effect @param {string} field @param {() => Promise<unknown>} run */
export async function fails(code, effect, field, run) {
  await assert.rejects(run, (/** @type {any} */ e) => {
    equal([e.code, e.effect, e.field], [code, effect, field], e);
    return true;
  });
}

/** @template T @param {AsyncIterable<T>} items @param {number} [limit] */
export async function all(items, limit = Infinity) {
  const out = [];
  for await (const item of items) if (out.push(item) === limit) break;
  return out;
}

/** @param {() => unknown} condition */
export async function waitUntil(condition) {
  for (const deadline = performance.now() + 40_000; !(await condition()); await setTimeout(20)) {
    assert(performance.now() < deadline, "the condition did not become true");
  }
}

/** Wait for a line of input. */
export async function input() {
  const lines = createInterface({ input: process.stdin });
  await new Promise((resolve) => lines.once("line", resolve));
  lines.close();
}

/** Reject with the signal's reason when it is aborted. @param {AbortSignal} signal @returns {Promise<never>} */
export const aborted = (signal) =>
  new Promise((_, reject) =>
    signal.aborted ? reject(signal.reason) : signal.addEventListener("abort", () => reject(signal.reason)),
  );
