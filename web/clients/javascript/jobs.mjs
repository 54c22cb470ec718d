// Queues and their jobs.

import { Collection } from "./collections.mjs";
import { parsePolicy, policyBody } from "./config.mjs";
import { durationText, encoded, plainText, quoted } from "./encoding.mjs";
import { errorMessage, hasCode, isTemporary, JobFailedError, MosaikError, PermanentError, Snooze } from "./errors.mjs";
import { jobBody } from "./jobspec.mjs";
import { Claim } from "./leases.mjs";
import { runWorkers } from "./pool.mjs";
import { randomKey } from "./platform.mjs";
import { sleep } from "./timing.mjs";
import { maxWait, withdrawTimeout } from "./transport.mjs";
/** @import { ReadOptions } from "./collections.mjs" */
/** @import { JobPolicy } from "./config.mjs" */
/** @import { JobOptions, JobSpec } from "./jobspec.mjs" */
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
 * @property {(next: JobSpec[], options?: {result?: any}) => Promise<any[]>} doneAndEnqueue completes the job and adds
 *   the next jobs to the same queue in one atomic write, and returns their keys. If the server rejects the write, for
 *   example because the queue is full, that error is a failed attempt. The handler's return value is then ignored.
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

  /**
   * Return the state of a job, with attempts and, where they apply, last_error, until, finished_at and result. The state
   * is "ready", "delayed", "taken", "failed", "completed" or "unknown".
   * @param {any} key
   */
  status(key) {
    return this._transport.ask({ method: "GET", path: this._path + "/status", query: { key } });
  }

  /**
   * Wait until a job is completed, and return what its handler has returned. The policy needs a resultTTL.
   *
   * Throw JobFailedError if the job becomes a dead letter. The code of any other error is "not_found" if the queue does
   * not know the key, and "deadline_exceeded" after the timeout.
   * @param {any} key @param {{timeout?: number, signal?: AbortSignal}} [options] @returns {Promise<any>}
   */
  async result(key, { timeout = Infinity, signal } = {}) {
    for (const until = performance.now() + timeout; ;) {
      const wait = Math.min(Math.max(until - performance.now(), 0), maxWait);
      const limits = { wait, timeout: wait + this._transport.timeout, heartbeat: wait > 0, signal };
      const status = await this._transport
        .ask({ method: "GET", path: this._path + "/status", query: { key, wait }, ...limits })
        .catch((e) => {
          if (!isTemporary(e) || performance.now() >= until) throw e;
          return sleep(100, signal);
        });
      if (!status) continue;
      if (status.state === "completed") return status.result;
      if (status.state === "failed") throw new JobFailedError(plainText(key), status.last_error ?? "");
      if (status.state === "unknown") {
        const message = `the queue has no job ${plainText(key)}; it keeps completed jobs only for the policy's resultTTL`;
        throw new MosaikError(0, { code: "not_found", message, field: "key" });
      }
      if (performance.now() >= until) {
        const message = `the job ${plainText(key)} is still ${status.state}`;
        throw new MosaikError(0, { code: "deadline_exceeded", message });
      }
    }
  }

  /**
   * Store a schedule, so that the queue itself enqueues a job with the value once for each tick.
   *
   * Give either a cron expression with an IANA time zone (UTC by default), or an interval. After an outage, the latest
   * catchUp ticks are enqueued. A job's key is key or name, "@" and the tick, unless the job is unique. Repeating the call
   * is harmless. docs/schedules.md has the details.
   * @param {string} name @param {any} value
   * @param {JobOptions & {cron?: string, timeZone?: string, every?: number, catchUp?: number}} options
   */
  async setSchedule(name, value, { cron, timeZone, every = 0, catchUp, ...options }) {
    const job = jobBody({ ...options, value });
    const body = { cron, time_zone: timeZone, every: durationText(every), catch_up: catchUp, job };
    await this._write("PUT", schedulePath(name), { body });
  }

  /** Return the stored schedules with their last and next ticks; see docs/schedules.md. @returns {Promise<any[]>} */
  async schedules() {
    return (await this._read({}, "/jobs/schedules")).schedules;
  }

  /** Pause a schedule, and return whether it exists. The ticks during the pause are skipped. @param {string} name */
  async pauseSchedule(name) {
    return (await this._write("POST", schedulePath(name) + "/pause")).ok;
  }

  /** Resume a schedule, and return whether it exists. @param {string} name */
  async resumeSchedule(name) {
    return (await this._write("POST", schedulePath(name) + "/resume")).ok;
  }

  /** Remove a schedule, and return whether it existed. @param {string} name */
  async deleteSchedule(name) {
    return (await this._write("DELETE", schedulePath(name))).ok;
  }

  /** Stop all workers from claiming jobs. The queue still accepts jobs, and running jobs continue. */
  async pause() {
    await this._write("POST", "/jobs/pause");
  }

  /** Resume a paused queue. */
  async resume() {
    await this._write("POST", "/jobs/resume");
  }

  /**
   * Remove all jobs. forgetCompleted also removes the results, and the keys that uniqueFor would skip.
   * @param {{forgetCompleted?: boolean}} [options]
   */
  clear({ forgetCompleted = false } = {}) {
    return this._write("POST", "/clear", { query: { forget_completed: forgetCompleted } });
  }

  /**
   * Remove all jobs in a state, and return their number.
   * @param {"ready" | "delayed" | "failed" | "completed"} state @returns {Promise<number>}
   */
  async purge(state) {
    return (await this._write("POST", `/jobs/${quoted(state)}/purge`)).value;
  }

  /** Make all delayed jobs ready, and return their number. @returns {Promise<number>} */
  async retryDelayed() {
    return (await this._write("POST", "/jobs/delayed/retry")).value;
  }

  /**
   * Make the failed and delayed jobs with these keys ready, and return their number.
   * @param {any[]} keys @returns {Promise<number>}
   */
  async retryMany(keys) {
    return (await this._write("POST", "/jobs/bulk/retry", { body: { keys } })).value;
  }

  /** Remove the jobs with these keys, and return their number. @param {any[]} keys @returns {Promise<number>} */
  async deleteMany(keys) {
    return (await this._write("POST", "/jobs/bulk/delete", { body: { keys } })).value;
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

/** @param {string} name */
const schedulePath = (name) => "/jobs/schedules/" + quoted(name);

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
  let settled = false;
  /** @type {Job["doneAndEnqueue"]} */
  const doneAndEnqueue = async (next, { result } = {}) => {
    const body = await completionBody(grant, next, result);
    settled = true;
    await completeJob(claim, body);
    return body.next.map((job) => job.key);
  };
  // The methods are not enumerable, so that a job can be copied and compared as data.
  const job = { key, value, priority, attempt, enqueued, lastError, trace, signal, exactlyOnce, doneAndEnqueue };
  Object.defineProperties(job, { exactlyOnce: { enumerable: false }, doneAndEnqueue: { enumerable: false } });
  /** @type {() => Promise<unknown>} */
  let settle;
  claim.startRenewing();
  try {
    if (grant.error) throw new PermanentError(grant.error); // The server cannot render the item as JSON.
    const result = await handler(job);
    settle = () => succeedJob(claim, grant, result);
  } catch (error) {
    const interrupted = stopped.aborted && !(error instanceof Snooze || error instanceof PermanentError);
    if (!interrupted && !(error instanceof Snooze)) console.warn(`the job ${plainText(key)} failed:`, error);
    settle = () => failJob(claim, interrupted ? new Snooze(0) : error);
  }
  if (settled) return;
  await claim.stopRenewing();
  await settle().catch((e) => console.warn(`the job ${plainText(key)} may run again: ${e.message}`));
}

/**
 * Return the body for completeJob. Throw if JSON cannot represent it.
 * @param {any} grant @param {JobSpec[]} next @param {any} result
 */
async function completionBody(grant, next, result) {
  const jobs = await Promise.all(next.map(async (job) => jobBody({ ...job, key: job.key ?? (await randomKey()) })));
  const body = { next: jobs, result: grant.keeps_result ? result : undefined };
  encoded(body);
  return body;
}

/**
 * Complete a job with a result and the next jobs. If the server rejects that, report a failed attempt and throw.
 * @param {Claim} claim @param {unknown} body
 */
async function completeJob(claim, body) {
  await claim.stopRenewing();
  try {
    await claim.ask("complete", { body });
  } catch (e) {
    if (e instanceof MosaikError && e.effect === "none" && !hasCode(e, "aborted", "unavailable"))
      await failJob(claim, e.status === 413 ? new PermanentError(e.message) : e).catch(() => {}); // or the lease expires
    throw e;
  }
}

/**
 * Complete a job with what its handler has returned. A result that cannot be kept makes it a dead letter.
 * @param {Claim} claim @param {any} grant @param {unknown} result
 */
async function succeedJob(claim, grant, result) {
  if (result === undefined || !grant.keeps_result) return claim.ask("done");
  return completionBody(grant, [], result).then(
    (body) =>
      completeJob(claim, body).catch((e) => {
        if (e.status !== 413) throw e;
      }),
    (e) => failJob(claim, new PermanentError(`cannot encode the job's result: ${e.message}`)),
  );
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
