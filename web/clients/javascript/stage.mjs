// Stages: a cursor that passes batches of items to a handler.

import { copyOfDecoded } from "./encoding.mjs";
import { hasCode, isTemporary, MosaikError, needsSplit } from "./errors.mjs";
import { checkStep } from "./handlers.mjs";
import { withSteps } from "./steps.mjs";
import { onAbort } from "./signals.mjs";
import { Backoff, sleep } from "./timing.mjs";
/** @import { Claim } from "./leases.mjs" */
/** @import { LogItem } from "./log.mjs" */
/** @import { Step, StepUses } from "./steps.mjs" */

/**
 * @template [T=any]
 * @typedef {LogItem<T>[] & {step: Step}} Batch The items for one call of a handler. The write of a step covers all of them.
 */

/**
 * @template [T=any]
 * @typedef {(items: Batch<T>, context: {signal: AbortSignal}) => unknown} BatchHandler signal is aborted when the
 *   stage is stopped, and when another reader may hold the cursor.
 */

/**
 * @typedef {object} StageOptions
 * @property {number} [batchSize] the maximum number of items in a batch, 1,000 by default
 * @property {number} [lease] 30 s by default. If this program crashes, a standby takes over after that time.
 * @property {AbortSignal} [signal] stops the stage
 */

/** Report whether a request has failed only because a server or a collection was unavailable. @param {unknown} e */
export const isStageOutage = (e) => isTemporary(e) || (e instanceof MosaikError && e.effect === "unknown");

/** @param {LogItem[]} items @param {Claim} claim @param {StepUses} steps */
function batchOf(items, claim, steps) {
  const [first, last] = [items[0], items[items.length - 1]];
  const offsets = { first_offset: String(first.offset), last_offset: String(last.offset) };
  const query = {
    claim: claim.path,
    first_time: first.time,
    last_time: last.time,
    ...offsets,
  };
  /** @type {Step} */
  const step = (target, name) => {
    checkStep(target, name);
    return target._forStep({ ...query, step: name }, steps);
  };
  return /** @type {Batch} */ (Object.defineProperty(items, "step", { value: step }));
}

/**
 * Process batches under one lease. Return when the signal is aborted or the cursor is lost.
 * @param {Claim} claim @param {{from: string, pinned?: {first: number, last: number}[]}} grant from is the position after
 *   the latest commit, and pinned holds the batches whose steps may have outcomes
 * @param {(from: string, signal: AbortSignal, limit?: number) => Promise<LogItem[]>} nextBatch
 * @param {BatchHandler} handler @param {AbortSignal} [stop]
 */
export async function runBatches(claim, { from, pinned = [] }, nextBatch, handler, stop) {
  /** Wait for the next batch. It has either all items of a pinned batch, or none. @param {AbortSignal} signal */
  async function readBatch(signal) {
    const items = await nextBatch(from, signal);
    const start = items[0].offset;
    pinned = pinned.filter((pin) => pin.last >= start).sort((a, b) => a.last - b.last);
    if (!pinned.length) return items;
    if (pinned[0].first > start) return items.slice(0, pinned[0].first - start);
    const size = pinned[0].last - start + 1;
    while (items.length < size)
      items.push(...(await nextBatch(items[items.length - 1].resume, signal, size - items.length)));
    return items.slice(0, size);
  }

  /** Call the handler once. Return false if the batch must be split. @param {LogItem[]} batch @param {AbortSignal} signal */
  async function attempt(batch, signal) {
    const [first, last] = [batch[0].offset, batch[batch.length - 1].offset];
    /** @type {StepUses} */
    const steps = {};
    try {
      const items = copyOfDecoded(batch); // The handler may change them, and the batch may be repeated.
      await withSteps(steps, () => handler(batchOf(items, claim, steps), { signal }));
      return true;
    } catch (e) {
      if (!(e instanceof MosaikError) || batch.length === 1 || !needsSplit(e)) throw e;
      if (!steps.possibleOutcomes) return false;
      const reason = `the batch from offset ${first} to ${last} cannot be split, because a step may have an outcome for it`;
      throw new MosaikError(e.status, { code: e.code, message: `${e.message}; ${reason}` }, e);
    } finally {
      // An interruption makes the stage read again.
      if (steps.possibleOutcomes) pinned = [{ first, last }, ...pinned.filter((pin) => pin.first > last)];
    }
  }

  /** @param {number} offset */
  const commit = (offset) =>
    claim.askThroughOutages("commit", { offset: String(offset) }).catch((e) => {
      fenced = e.code === "aborted";
      if (stop?.aborted && isTemporary(e))
        console.warn(`the cursor has stopped without a commit, so its last batch may run again: ${e.message}`);
      throw e;
    });

  /** Handle and commit a batch, if necessary in parts. @param {LogItem[]} batch @param {AbortSignal} signal */
  async function handleBatch(batch, signal) {
    for (const backoff = new Backoff(); !signal.aborted;) {
      let handled;
      try {
        handled = await attempt(batch, signal);
      } catch (e) {
        if (!(e instanceof MosaikError)) throw e;
        if (hasCode(e, "aborted")) await commit(0); // A step may notice before a renewal that the cursor is lost.
        if (!isStageOutage(e) && !e._body.log_full && !e._body.disk_full && !e._body.memory_full) throw e;
        await sleep(backoff.delay(e.message), signal);
        continue;
      }
      if (!handled) {
        await handleBatch(batch.slice(0, batch.length >> 1), signal);
        await handleBatch(batch.slice(batch.length >> 1), signal);
        return;
      }
      const { offset, resume } = batch[batch.length - 1];
      await commit(offset);
      from = resume;
      return;
    }
  }

  let fenced = false;
  while (!fenced && !stop?.aborted) {
    try {
      await claim.regain();
    } catch (e) {
      if (e instanceof MosaikError && e.code === "aborted") return;
      throw e;
    }
    const interrupted = new AbortController();
    const forget = [stop, claim.signal].map((signal) => onAbort(signal, () => interrupted.abort(signal?.reason)));
    try {
      await handleBatch(await readBatch(interrupted.signal), interrupted.signal);
    } catch (e) {
      if (!fenced && !interrupted.signal.aborted) throw e;
    } finally {
      for (const f of forget) f();
    }
  }
}
