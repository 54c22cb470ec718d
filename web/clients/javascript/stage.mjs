// Stages: a cursor that passes batches of items to a handler.

import { invalid, isTemporary, MosaikError } from "./errors.mjs";
import { Backoff, onAbort, sleep } from "./timing.mjs";
/** @import { Claim } from "./leases.mjs" */
/** @import { LogItem } from "./log.mjs" */
/** @import { ItemQuery } from "./transport.mjs" */

/**
 * @typedef {(items: LogItem[], context: {signal: AbortSignal}) => unknown} BatchHandler signal is aborted when the
 *   stage is stopped, and when another reader may hold the cursor.
 *
 * @typedef {object} StageOptions
 * @property {number} [batchSize] the maximum number of items in a batch, 1,000 by default
 * @property {number} [lease] 30 s by default. If this program crashes, a standby takes over after that time.
 * @property {AbortSignal} [signal] stops the stage
 */

/**
 * Return a collection or a log whose write holds the output of a batch, and takes effect once for each item, as in
 * withBatch(words, "splitter", lines).appendBatch(output).
 *
 * A source belongs to one input log and covers one write to each collection. If the collection has accepted only some of
 * the items, the write fails with the code "aborted", and Cursor.run splits the batch. docs/log.md describes the guarantee.
 *
 * @template {{_forItem(query: ItemQuery): T}} T
 * @param {T} target @param {string} source @param {LogItem[]} items @returns {T}
 */
export function withBatch(target, source, items) {
  if (!items.length) throw invalid("items", "a batch needs at least one item");
  const { offset, time } = items[items.length - 1];
  return target._forItem({
    source,
    first_offset: String(items[0].offset),
    last_offset: String(offset),
    last_time: time,
  });
}

/** Report whether a request has failed only because a server or a collection was unavailable. @param {unknown} e */
export const isStageOutage = (e) => isTemporary(e) || (e instanceof MosaikError && e.effect === "unknown");

/**
 * Process batches under one lease. Return when the signal is aborted or the cursor is lost.
 * @param {Claim} claim @param {string} from the position after the latest commit
 * @param {(from: string, signal: AbortSignal) => Promise<LogItem[]>} nextBatch
 * @param {BatchHandler} handler @param {AbortSignal} [stop]
 */
export async function runBatches(claim, from, nextBatch, handler, stop) {
  /** Handle and commit a batch, if necessary in parts. @param {LogItem[]} batch @param {AbortSignal} signal */
  async function handleBatch(batch, signal) {
    for (const backoff = new Backoff(); !signal.aborted;) {
      try {
        await handler(structuredClone(batch), { signal });
      } catch (e) {
        if (!(e instanceof MosaikError)) throw e;
        if (batch.length > 1 && (e._body.batch_overlap || e.status === 413)) {
          await handleBatch(batch.slice(0, batch.length >> 1), signal);
          await handleBatch(batch.slice(batch.length >> 1), signal);
          return;
        }
        if (!isStageOutage(e) && !e._body.log_full && !e._body.disk_full) throw e;
        await sleep(backoff.delay(e.message), signal);
        continue;
      }
      const { offset, resume } = batch[batch.length - 1];
      await claim.askThroughOutages("commit", { offset: String(offset) }).catch((e) => {
        fenced = e.code === "aborted";
        throw e;
      });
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
      await handleBatch(await nextBatch(from, interrupted.signal), interrupted.signal);
    } catch (e) {
      if (!fenced && !interrupted.signal.aborted) throw e;
    } finally {
      for (const f of forget) f();
    }
  }
}
