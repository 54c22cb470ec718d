// Completes and claims the jobs of several workers in one request, while a queue or a worker group has a backlog.

import { maxBatch, renewOnProgress } from "./downloads.mjs";
import { encoded } from "./encoding.mjs";
import { isTemporary } from "./errors.mjs";
import { randomKey } from "./platform.mjs";
import { Backoff, sleep, stopwatch } from "./timing.mjs";
/** @import { Transport } from "./transport.mjs" */

const maxBatchedResult = 2048; // characters
const batchRetryDelay = 60_000; // without batches after a server has rejected one
const maxBatchRejections = 8; // after which the claims of a batch that may have been applied are left to expire
const pipelineDepth = 8; // batches in flight to a distant server

/**
 * @typedef {{grant: any, age: () => number}} Claimed
 * @typedef {Record<string, any>} Loss The items that a log has removed before any worker took them.
 * @typedef {{entry: {id: string, result?: unknown}, separately: () => Promise<void>}} Completion
 * @typedef {{worker: string, sequences: number[], sending?: Promise<void>}} Sender It has one batch in flight at a time. A
 *   claim is identified by worker, its index and its sequence number.
 */

/** Claims jobs only for idle workers. Batches overlap only if the server is distant or the workers do not fit into one. */
export class JobBatcher {
  backlog = 0; // the number of ready jobs that a server has reported last
  #transport;
  #path;
  #query;
  #draining;
  /** @type {Sender[]} */
  #senders = Array.from({ length: pipelineDepth }, () => ({ worker: "", sequences: Array(maxBatch).fill(0) }));
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #overlapTimer;
  #rejectedAt = -Infinity;
  /** @type {((claimed?: Claimed | {loss: Loss}) => void)[]} */
  #waiters = [];
  /** @type {Completion[]} */
  #finished = [];

  /** @param {Transport} transport @param {string} path @param {{lease: number}} query @param {AbortSignal} draining */
  constructor(transport, path, query, draining) {
    this.#transport = transport;
    this.#path = path;
    this.#query = query;
    this.#draining = draining;
  }

  /**
   * Start the batches if the response to a take reports further jobs. A worker group does not count them.
   * @param {{ready?: number, more?: boolean}} grant
   */
  noteBacklog(grant) {
    const ready = grant.more ? maxBatch : grant.ready;
    if (ready && performance.now() > this.#rejectedAt + batchRetryDelay) this.backlog = ready;
  }

  /**
   * Return a job or a loss, or undefined if the next batch has neither for this worker.
   * @returns {Promise<Claimed | {loss: Loss} | undefined>}
   */
  take() {
    this.#schedule();
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  /** Complete a job with the next batch, or separately. @param {any} grant @param {unknown} value @param {() => Promise<void>} separately */
  async complete(grant, value, separately) {
    const entry = { id: grant.id, result: value };
    if (!this.backlog || this.#draining.aborted || !fitsBatch(entry.result)) return separately();
    this.#finished.push({ entry, separately });
    this.#schedule();
  }

  /** Send the remaining completions. */
  async close() {
    clearTimeout(this.#overlapTimer);
    while (this.#senders.some((sender) => sender.sending)) {
      await Promise.all(this.#senders.map((sender) => sender.sending));
    }
  }

  /** Make sure that another batch is sent. A worker that has missed a batch must not wait for a distant response. */
  #schedule() {
    this.#start(this.#senders[0]);
    const { link } = this.#transport.cluster;
    if (this.#overlapTimer || !link.wasAlwaysDistant()) return;
    this.#overlapTimer = setTimeout(() => {
      this.#overlapTimer = undefined;
      this.#startAnother();
    }, link.roundTrip() / pipelineDepth);
  }

  /** Start an idle sender. A near server gets at most two batches at a time. */
  #startAnother() {
    const limit = this.#transport.cluster.link.wasAlwaysDistant() ? pipelineDepth : 2;
    const idle = this.#senders.slice(0, limit).find((sender) => !sender.sending);
    if (idle) this.#start(idle);
  }

  /** @param {Sender} sender */
  #start(sender) {
    sender.sending ??= this.#sendAll(sender);
  }

  /** @param {Sender} sender */
  async #sendAll(sender) {
    sender.worker ||= randomKey();
    const { setImmediate = setTimeout } = /** @type {any} */ (globalThis);
    for (;;) {
      await new Promise((resolve) => setImmediate(resolve)); // Workers with short jobs return in the meantime.
      const [waiters, finished] = [this.#waiters.splice(0, maxBatch), this.#finished.splice(0, maxBatch)];
      if (waiters.length + finished.length === 0) break;
      if (this.#waiters.length > 0) this.#startAnother();
      const age = stopwatch();
      const { jobs, remaining, loss } = await this.#send(sender, waiters.length, finished);
      if (loss) waiters.shift()?.({ loss }); // Such a batch has no jobs.
      waiters.forEach((resolve, i) => resolve(jobs[i] && { grant: jobs[i], age }));
      await Promise.all(remaining.map((completion) => completion.separately()));
    }
    sender.sending = undefined;
  }

  /**
   * Send one batch. Return the grants, and the completions that must be sent separately.
   * @param {Sender} sender @param {number} idle @param {Completion[]} finished
   * @returns {Promise<{jobs: any[], remaining: Completion[], loss?: Loss}>}
   */
  async #send({ worker, sequences }, idle, finished) {
    const count = this.#draining.aborted ? 0 : Math.min(idle, this.backlog);
    if (count + finished.length === 0) return { jobs: [], remaining: [] };
    const take = Array.from({ length: count }, (_, i) => ++sequences[i]);
    const waiting = () => this.#finished.map((completion) => completion.entry.id);
    const onProgress = renewOnProgress(this.#transport, this.#path, this.#query.lease, waiting);
    const age = stopwatch();
    let [mayHaveClaims, rejections] = [false, 0];
    for (let backoff = new Backoff(), retried = false; ;) {
      try {
        const { value, repeated } = await this.#transport.send({
          method: "POST",
          path: this.#path + "/jobs/batch",
          query: { ...this.#query, ...this.#transport.existence?.query() },
          headers: this.#transport.claimHeaders,
          body: { worker, take, done: finished.map((completion) => completion.entry) },
          delivery: "repeatable",
          signal: finished.length > 0 ? undefined : this.#draining,
          linger: this.#transport.withdrawTimeout(),
          onProgress,
          // Another server may return the claims that an attempt without a response has made.
          affinity: rejections > 0 ? { server: rejections % this.#transport.cluster.servers.length } : undefined,
        });
        if (count > 0) this.backlog = value.ready;
        // After a repetition, a job that is not held has most likely been completed by the first attempt.
        const settled = retried || repeated ? ["completed", "lost"] : ["completed"];
        const remaining = finished.filter((_, i) => !settled.includes(value.done[i]));
        return { jobs: value.jobs, remaining, loss: value.trimmed };
      } catch (e) {
        mayHaveClaims ||= count > 0 && /** @type {{effect?: string}} */ (e).effect === "unknown";
        const hasFinished = finished.length + this.#finished.length > 0; // Meanwhile, nothing renews their leases.
        const mustComplete = this.#draining.aborted || (hasFinished && age() > this.#query.lease / 4);
        if (!isTemporary(e) && (!mayHaveClaims || mustComplete || ++rejections > maxBatchRejections)) {
          [this.backlog, this.#rejectedAt] = [0, performance.now()];
          return { jobs: [], remaining: finished }; // They report the error, unless only batches are affected.
        }
        if (this.#draining.aborted) {
          // Each further batch would delay the shutdown by another timeout.
          const abandoned = finished.length > 0 ? finished.length + this.#finished.splice(0).length : 0;
          if (abandoned > 0) console.warn(`${abandoned} jobs may run again: ${e}`);
          return { jobs: [], remaining: [] };
        }
        retried = true;
        await sleep(backoff.delay(/** @type {Error} */ (e).message), this.#draining);
      }
    }
  }
}

/** @param {unknown} result */
const fitsBatch = (result) => result === undefined || encoded(result).length <= maxBatchedResult;
