// Queues and their jobs.

import { Collection } from "./collections.mjs";
import { parsePolicy, policyBody } from "./config.mjs";
import { plainText } from "./encoding.mjs";
import { errorMessage, hasCode, MosaikError, PermanentError, Snooze } from "./errors.mjs";
import { Claim } from "./leases.mjs";
import { runWorkers } from "./pool.mjs";
import { withdrawTimeout } from "./transport.mjs";
/** @import { ReadOptions } from "./collections.mjs" */
/** @import { JobPolicy } from "./config.mjs" */
/** @import { PoolOptions, Task } from "./pool.mjs" */
/** @import { ItemQuery, Transport } from "./transport.mjs" */

/**
 * @typedef {{traceparent?: string, tracestate?: string, baggage?: string}} Trace The W3C headers of a trace context.
 *
 * @typedef {object} Job A claimed job. enqueued, lastError and trace are empty unless the queue is managed.
 * @property {any} key
 * @property {any} value
 * @property {any} priority
 * @property {number} attempt
 * @property {string} enqueued the time of the push, in RFC 3339 format
 * @property {string} lastError the error of the latest failed attempt
 * @property {Trace} trace the trace context of the push
 * @property {AbortSignal} signal aborted when another worker may get the job, when a renewal finds that the job was
 *   replaced or removed, at the pool's timeout, and at the end of its grace period
 * @property {<T extends {_forItem(query: ItemQuery): T}>(target: T, step: string) => T} exactlyOnce returns a collection
 *   or a log whose write takes effect once for this item of a log and this step, as in
 *   job.exactlyOnce(fees, "fee").add(account, 5). A step covers one write to each collection. A repetition has no effect.
 *   If the write returns an Outcome or a Span, that has duplicate set; any other result, such as a sum, may be null.
 *   docs/log.md describes the guarantee.
 *
 * @typedef {PoolOptions & {lease?: number, timeout?: number}} JobPoolOptions lease (30 s by default) is how long a job
 *   stays hidden from other workers after this process has crashed. timeout limits each attempt.
 *
 * @typedef {{priority?: any, delay?: number, trace?: Trace}} PushOptions A managed queue passes trace on to the worker.
 */

/** A replicated job queue. The job with the highest priority is claimed first. */
export class Queue extends Collection {
  /**
   * Add a job and return its key, which is random by default. A job with the same key is replaced.
   * @param {any} value @param {PushOptions & {key?: any}} [options] @returns {Promise<any>}
   */
  async push(value, { key, ...options } = {}) {
    if (key === undefined) {
      return (await this._transport.ask({ method: "POST", path: this._path, ...pushRequest(value, options, {}) })).key;
    }
    await this._write("PUT", "", pushRequest(value, options, { key }));
    return key;
  }

  /**
   * Add a job and return true, unless a job with this key is waiting or running, or was completed within uniqueFor.
   * @param {any} value @param {PushOptions & {key: any, uniqueFor?: number}} options
   */
  async pushUnique(value, { key, uniqueFor = 0, ...options }) {
    const query = { key, unique: !uniqueFor, unique_for: uniqueFor };
    return (await this._write("PUT", "", pushRequest(value, options, query))).ok;
  }

  /** Return the value of a job, or undefined. @param {any} key @param {ReadOptions} [options] */
  get(key, { strong } = {}) {
    return this._read({ key, strong });
  }

  /** Remove a job. The result's ok reports whether it existed. @param {any} key */
  delete(key) {
    return this._write("DELETE", "", { query: { key } });
  }

  /** Make a failed (dead-letter) or delayed job ready. @param {any} key */
  retry(key) {
    return this._write("POST", "/retry", { query: { key } });
  }

  /** Make all dead letters ready, and return their number. @returns {Promise<number>} */
  async retryFailed() {
    return (await this._write("POST", "/jobs/failed/retry")).value;
  }

  /** Remove all dead letters, and return their number. @returns {Promise<number>} */
  async purgeFailed() {
    return (await this._write("POST", "/jobs/failed/purge")).value;
  }

  /**
   * Yield jobs in dequeue order, with key, value, priority, state and attempts. A managed queue adds enqueued,
   * last_error and failed_at where they apply.
   * @param {ReadOptions & {state?: "ready" | "delayed" | "taken" | "failed"}} [options]
   */
  items({ state, strong } = {}) {
    return this._pages("entries", { state, strong });
  }

  /** Return the number of jobs in each state, and the other statistics that docs/http-jobs.md lists. */
  stats() {
    return this._transport.ask({ method: "GET", path: this._path + "/jobs/stats" });
  }

  /** Return the queue's retry policy. */
  async policy() {
    return parsePolicy(await this._transport.ask({ method: "GET", path: this._path + "/jobs/policy" }));
  }

  /** Replace the queue's retry policy, which makes the queue managed. @param {JobPolicy} policy */
  async setPolicy(policy) {
    await this._write("PUT", "/jobs/policy", { body: policyBody(policy, false) });
  }

  /**
   * Call handler for each job, for up to workers jobs at a time (1 by default), and renew the leases of running jobs.
   *
   * A job is completed when its handler returns. An exception is logged and is a failed attempt, which the queue retries
   * according to its policy. The handler can also throw PermanentError or Snooze.
   *
   * A handler cannot be interrupted, so it should pass job.signal on to what it awaits. An exception after the grace
   * period releases the job without using an attempt.
   *
   * The pool waits during outages. It drains and throws if the queue was never found, if it is deleted, or if access is
   * denied.
   *
   * @param {(job: Job) => unknown} handler @param {JobPoolOptions} [options]
   */
  runPool(handler, options = {}) {
    return runJobs(this._transport, this._path, {}, handler, options);
  }

  /**
   * This is runPool with an unlimited grace period by default, so aborting the signal does not affect a running job.
   * @param {(job: Job) => unknown} handler @param {JobPoolOptions} [options]
   */
  work(handler, options) {
    return this.runPool(handler, { gracePeriod: Infinity, ...options });
  }
}

/** @param {any} body @param {PushOptions} options @param {Record<string, any>} query */
function pushRequest(body, { priority = 0, delay = 0, trace }, query) {
  return {
    query: { ...query, priority: plainText(priority), delay: delayParameter(delay) },
    body,
    headers: traceHeaders(trace),
  };
}

/** A negative delay is due now. @param {number} delay */
const delayParameter = (delay) => (delay < 0 ? 0 : delay);

/** @param {Trace} [trace] */
export function traceHeaders(trace = {}) {
  const names = ["traceparent", "tracestate", "baggage"];
  return Object.fromEntries(Object.entries(trace).filter(([name, value]) => value && names.includes(name)));
}

/**
 * Run a pool for the jobs below a path that has the routes "take" and "jobs/ID".
 * @param {Transport} transport @param {string} path @param {Record<string, any>} query of each take
 * @param {(job: Job) => unknown} handler @param {JobPoolOptions} options
 */
export function runJobs(transport, path, query, handler, { lease = 30_000, timeout, ...options }) {
  const release = (/** @type {{id: string}} */ { id }) =>
    transport.ask({ method: "POST", path: `${path}/jobs/${id}/snooze`, timeout: withdrawTimeout });

  /** @param {AbortSignal} draining @returns {Promise<Task | undefined>} */
  const take = async (draining) => {
    const taken = await transport.claim(path + "/take", { ...query, lease }, Infinity, release, draining).catch((e) => {
      if (!(e instanceof MosaikError) || e.status !== 410) throw e;
      console.warn(`${path}: ${e.message}`); // A log has removed items before any worker took them.
    });
    if (!taken) return undefined;
    const { age } = taken;
    const grant = { key: taken.grant.offset, enqueued: taken.grant.time, ...taken.grant }; // the fields of a log item
    const claim = new Claim(transport, path + "/jobs", grant, age);
    try {
      await claim.confirm();
    } catch (e) {
      console.warn(`skipping job ${plainText(grant.key)}: ${/** @type {Error} */ (e).message}`);
      return undefined;
    }
    return {
      lost: claim.signal,
      timeout: timeout || Infinity,
      process: (signal, stopped) => processJob(claim, grant, handler, signal, stopped),
      release: () => failJob(claim, new Snooze(0)).catch(() => {}), // Otherwise the lease expires.
    };
  };
  return runWorkers(take, options);
}

/**
 * @param {Claim} claim @param {any} grant @param {(job: Job) => unknown} handler @param {AbortSignal} signal
 * @param {AbortSignal} stopped
 */
async function processJob(claim, grant, handler, signal, stopped) {
  const { key, value, priority, attempt, enqueued = "", last_error: lastError = "", trace = {} } = grant;
  /** @type {Job["exactlyOnce"]} */
  const exactlyOnce = (target, step) => {
    if (grant.identity) return target._forItem({ item: grant.identity, step });
    const message = "the job has no identity: it is not the item of a log, or a node is down or not upgraded";
    throw new MosaikError(0, { code: "failed_precondition", message });
  };
  // The method is not enumerable, so that a job can be copied and compared as data.
  const job = { key, value, priority, attempt, enqueued, lastError, trace, signal, exactlyOnce };
  Object.defineProperty(job, "exactlyOnce", { enumerable: false });
  let settle = () => claim.ask("done");
  claim.startRenewing();
  try {
    if (grant.error) throw new PermanentError(grant.error); // The server cannot render the item as JSON.
    await handler(job);
  } catch (error) {
    const interrupted = stopped.aborted && !(error instanceof Snooze || error instanceof PermanentError);
    if (!interrupted && !(error instanceof Snooze)) console.warn(`the job ${plainText(key)} failed:`, error);
    settle = () => failJob(claim, interrupted ? new Snooze(0) : error);
  }
  await claim.stopRenewing();
  await settle().catch((e) => console.warn(`the job ${plainText(key)} may run again: ${e.message}`));
}

/**
 * Report what a handler has thrown. If that is not supported, release the job instead.
 * @param {Claim} claim @param {unknown} error
 */
async function failJob(claim, error) {
  const query = error instanceof Snooze ? { delay: delayParameter(error.delay) } : {};
  const permanent = error instanceof PermanentError;
  try {
    if (error instanceof Snooze) await claim.ask("snooze", { query });
    else
      await claim.ask("fail", { query: { permanent }, optional: { backoff: !permanent }, body: errorMessage(error) });
  } catch (e) {
    if (!hasCode(e, "not_found", "failed_precondition")) throw e;
    if (permanent) console.warn(`the job cannot become a dead letter and will be released: ${e}`);
    await claim.ask("return", { query });
  }
}
