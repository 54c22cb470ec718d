// Queues and their jobs.

import { Collection } from "./collections.mjs";
import { parsePolicy, policyBody } from "./config.mjs";
import { durationText, exactInteger, plainText, quoted } from "./encoding.mjs";
import { rejectUnknownOptions } from "./errors.mjs";
import { runJobs } from "./jobpool.mjs";
import { jobBody, traceHeaders } from "./jobspec.mjs";
import { awaitResult } from "./results.mjs";
import { delayParameter } from "./settle.mjs";
import { signalOf } from "./signals.mjs";
/** @import { ReadOptions } from "./collections.mjs" */
/** @import { JobPolicy } from "./config.mjs" */
/** @import { JobOptions, JobSpec } from "./jobspec.mjs" */
/** @import { PoolOptions } from "./pool.mjs" */
/** @import { CallOptions, ExtraOptions } from "./signals.mjs" */
/** @import { Step } from "./steps.mjs" */

/**
 * @typedef {{traceparent?: string, tracestate?: string, baggage?: string}} Trace The W3C headers of a trace context.
 */

/**
 * @template [T=any]
 * @typedef {object} Job A claimed job.
 * @property {any} key
 * @property {T} value
 * @property {any} priority
 * @property {number} attempt
 * @property {string} enqueued the time of the push, in RFC 3339 format
 * @property {string} lastError the error message of the latest failed attempt
 * @property {string} [traceback] the innermost stack frames of that attempt, if it has any
 * @property {Trace} trace the trace context of the push, which doneAndEnqueue passes on to the next jobs
 * @property {AbortSignal} signal aborted when another worker may get the job, when a renewal finds that the job was
 *   replaced or removed, at the pool's timeout, and at the end of its grace period
 * @property {Step} step returns a collection or a log for one write, which happens once for this job
 * @property {() => Promise<string>} id requests an ID that is the same in all attempts and differs for every other job, even
 *   one with the same key. Use it as the idempotency key for an external API.
 * @property {(next: JobSpec<T>[], options?: {result?: any}) => Promise<any[]>} doneAndEnqueue completes the job and adds
 *   the next jobs to the same queue in one atomic write, and returns their keys. If the server rejects the write, for
 *   example because the queue is full, that error is a failed attempt. The handler's return value is then ignored.
 */

/**
 * @template [T=any]
 * @typedef {((job: Job<T>) => unknown) | URL | string} JobHandler A function or, with the option processes, the URL or the
 *   path of a module whose default export is that function. The module may also export the functions onChildStart and
 *   onChildExit, which each child awaits before its first job and before a normal exit.
 */

/**
 * @typedef {PoolOptions & {lease?: number, timeout?: number, processes?: number, maxJobsPerChild?: number}} JobPoolOptions
 *   lease (30 s by default) is how long a job stays hidden from other workers after this process has crashed. timeout
 *   limits each attempt. processes replaces workers, and a child is replaced after maxJobsPerChild jobs.
 *
 * @typedef {CallOptions & {priority?: any, delay?: number, trace?: Trace}} PushOptions The queue passes trace on to the worker.
 */

/**
 * A replicated job queue. The job with the highest priority is claimed first.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; it gives InstanceType<typeof Queue> values of type any instead of unknown
 */
export class Queue extends Collection {
  /**
   * Add a job and return its key, which is random by default. A job with the same key is replaced.
   * If a bounded queue is full, wait for room until the timeout, and then throw the code resource_exhausted. With evict,
   * the queue instead drops its newest waiting job of the lowest priority, which may be this one.
   * @param {T} value @param {PushOptions & {key?: any, evict?: boolean}} [options] @returns {Promise<any>}
   */
  async push(value, { key, evict = false, ...options } = {}) {
    if (key === undefined) {
      const request = { method: "POST", path: this._path, ...pushRequest(value, options, { evict }) };
      return (await this._transport.ask(request)).key;
    }
    await this._write("PUT", "", pushRequest(value, options, { key, evict }));
    return key;
  }

  /**
   * Add a job and return true, unless a job with this key is waiting or running, or was completed within uniqueFor.
   * If a dead letter has the key, throw the code already_exists.
   * @param {T} value @param {PushOptions & {key: any, uniqueFor?: number}} options
   */
  async pushUnique(value, { key, uniqueFor = 0, ...options }) {
    const query = { key, unique: !uniqueFor, unique_for: uniqueFor };
    return (await this._write("PUT", "", pushRequest(value, options, query))).ok;
  }

  /**
   * Return the value of a job, or undefined.
   * @param {any} key @param {ReadOptions} [options] @returns {Promise<T | undefined>}
   */
  async get(key, { strong, signal, ...unknown } = {}) {
    rejectUnknownOptions("get", unknown);
    return this._read({ key, strong, signal });
  }

  /** Remove a job. The result's ok reports whether it existed. @param {any} key @param {ExtraOptions} [options] */
  async delete(key, options) {
    return this._write("DELETE", "", { query: { key }, signal: signalOf("delete", options) });
  }

  /** Make a failed (dead-letter) or delayed job ready. @param {any} key @param {ExtraOptions} [options] */
  async retry(key, options) {
    return this._write("POST", "/retry", { query: { key }, signal: signalOf("retry", options) });
  }

  /** Make all dead letters ready, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
  async retryFailed(options) {
    return (await this._write("POST", "/jobs/failed/retry", { signal: signalOf("retryFailed", options) })).value;
  }

  /** Remove all dead letters, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
  async purgeFailed(options) {
    return (await this._write("POST", "/jobs/failed/purge", { signal: signalOf("purgeFailed", options) })).value;
  }

  /**
   * Yield jobs in dequeue order, with key, value, priority, state and attempts. The queue adds enqueued,
   * last_error, traceback and failed_at where they apply.
   * @param {ReadOptions & {state?: "ready" | "delayed" | "taken" | "failed"}} [options]
   */
  items({ state, strong, signal, ...unknown } = {}) {
    rejectUnknownOptions("items", unknown);
    return this._pages("entries", { state, strong, signal });
  }

  /**
   * Return the number of jobs in each state, and the other statistics that docs/reference/http-jobs.md lists.
   * @param {ExtraOptions} [options]
   */
  async stats(options) {
    return this._transport.ask({ method: "GET", path: this._path + "/jobs/stats", signal: signalOf("stats", options) });
  }

  /**
   * Return the state of a job, with attempts and any last_error, traceback, until, finished_at and result. The state
   * is "ready", "delayed", "taken", "failed", "completed" or "unknown".
   * @param {any} key @param {ExtraOptions} [options]
   */
  async status(key, options) {
    return this._transport.ask({
      method: "GET",
      path: this._path + "/status",
      query: { key },
      signal: signalOf("status", options),
    });
  }

  /**
   * Wait until a job is completed, and return what its handler has returned. The policy needs a resultTTL.
   *
   * Throw JobFailedError if the job becomes a dead letter. The code of any other error is "not_found" if the queue does
   * not know the key, and "deadline_exceeded" after the timeout.
   * @param {any} key @param {{timeout?: number, signal?: AbortSignal}} [options] @returns {Promise<any>}
   */
  async result(key, { timeout = Infinity, signal, ...unknown } = {}) {
    rejectUnknownOptions("result", unknown);
    return awaitResult(this._transport, this._path + "/status", key, timeout, signal);
  }

  /**
   * Store a schedule, so that the queue itself enqueues a job with the value once for each tick.
   *
   * Give either a cron expression with an IANA time zone (UTC by default), or an interval. After an outage, the latest
   * catchUp ticks are enqueued. A job's key is key or name, "@" and the tick, unless the job is unique. Repeating the call
   * is harmless. docs/reference/jobs.md has the details.
   * @param {string} name @param {T} value
   * @param {JobOptions & CallOptions & {cron?: string, timeZone?: string, every?: number, catchUp?: number}} options
   */
  async setSchedule(name, value, { cron, timeZone, every = 0, catchUp, signal, ...options }) {
    const { key, priority, delay, unique, uniqueFor, ...unknown } = options;
    rejectUnknownOptions("setSchedule", unknown);
    const job = jobBody({ value, key, priority, delay, unique, uniqueFor });
    const body = { cron, time_zone: timeZone, every: durationText(every), catch_up: catchUp, job };
    await this._write("PUT", schedulePath(name), { body, signal });
  }

  /**
   * Return the stored schedules with their ticks, `last_job` and `skip_reason`; see docs/reference/jobs.md.
   * @param {ExtraOptions} [options] @returns {Promise<any[]>}
   */
  async schedules(options) {
    return (await this._read({ signal: signalOf("schedules", options) }, "/jobs/schedules")).schedules;
  }

  /**
   * Pause a schedule, and return whether it exists. The ticks during the pause are skipped.
   * @param {string} name @param {ExtraOptions} [options]
   */
  async pauseSchedule(name, options) {
    return (await this._write("POST", schedulePath(name) + "/pause", { signal: signalOf("pauseSchedule", options) }))
      .ok;
  }

  /** Resume a schedule, and return whether it exists. @param {string} name @param {ExtraOptions} [options] */
  async resumeSchedule(name, options) {
    return (await this._write("POST", schedulePath(name) + "/resume", { signal: signalOf("resumeSchedule", options) }))
      .ok;
  }

  /** Remove a schedule, and return whether it existed. @param {string} name @param {ExtraOptions} [options] */
  async deleteSchedule(name, options) {
    return (await this._write("DELETE", schedulePath(name), { signal: signalOf("deleteSchedule", options) })).ok;
  }

  /**
   * Stop all workers from claiming jobs. The queue still accepts jobs, and running jobs continue.
   * @param {ExtraOptions} [options]
   */
  async pause(options) {
    await this._write("POST", "/jobs/pause", { signal: signalOf("pause", options) });
  }

  /** Resume a paused queue. @param {ExtraOptions} [options] */
  async resume(options) {
    await this._write("POST", "/jobs/resume", { signal: signalOf("resume", options) });
  }

  /**
   * Remove all jobs. forgetCompleted also removes the results, and the keys that uniqueFor would skip.
   * @param {CallOptions & {forgetCompleted?: boolean}} [options]
   */
  async clear({ forgetCompleted = false, signal, ...unknown } = {}) {
    rejectUnknownOptions("clear", unknown);
    return this._write("POST", "/clear", { query: { forget_completed: forgetCompleted }, signal });
  }

  /**
   * Remove all jobs in a state, and return their number.
   * @param {"ready" | "delayed" | "failed" | "completed"} state @param {ExtraOptions} [options] @returns {Promise<number>}
   */
  async purge(state, options) {
    return (await this._write("POST", `/jobs/${quoted(state)}/purge`, { signal: signalOf("purge", options) })).value;
  }

  /** Make all delayed jobs ready, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
  async retryDelayed(options) {
    return (await this._write("POST", "/jobs/delayed/retry", { signal: signalOf("retryDelayed", options) })).value;
  }

  /**
   * Make the failed and delayed jobs with these keys ready, and return their number.
   * @param {any[]} keys @param {ExtraOptions} [options] @returns {Promise<number>}
   */
  async retryMany(keys, options) {
    return (
      await this._write("POST", "/jobs/bulk/retry", { body: keysBody(keys), signal: signalOf("retryMany", options) })
    ).value;
  }

  /**
   * Remove the jobs with these keys, and return their number.
   * @param {any[]} keys @param {ExtraOptions} [options] @returns {Promise<number>}
   */
  async deleteMany(keys, options) {
    return (
      await this._write("POST", "/jobs/bulk/delete", { body: keysBody(keys), signal: signalOf("deleteMany", options) })
    ).value;
  }

  /** Return the queue's retry policy. @param {ExtraOptions} [options] */
  async policy(options) {
    return parsePolicy(
      await this._transport.ask({
        method: "GET",
        path: this._path + "/jobs/policy",
        signal: signalOf("policy", options),
      }),
    );
  }

  /**
   * Replace the queue's retry policy.
   * @param {JobPolicy} policy @param {ExtraOptions} [options]
   */
  async setPolicy(policy, options) {
    await this._write("PUT", "/jobs/policy", {
      body: policyBody(policy, false),
      signal: signalOf("setPolicy", options),
    });
  }

  /**
   * Call handler for each job, for up to workers jobs at a time (1 by default), and renew the leases of running jobs.
   *
   * A job is completed when its handler returns. An exception is logged and is a failed attempt, which the queue retries
   * according to its policy. The handler can also throw PermanentError or Snooze.
   *
   * A handler cannot be interrupted, so it should pass job.signal on to what it awaits. An exception after the grace
   * period releases the job without using an attempt. If a handler is still running 1 to 5 s after its timeout, the pool
   * logs that and fails the attempt. The handler keeps its worker, but the pool does not wait for it after the grace period.
   *
   * In Node.js, the option processes runs the handlers in that many child processes, while this process renews the
   * leases. A child is killed at the timeout, at the end of the grace period, and when its job is lost. A child that
   * crashes or exits costs its job one attempt. The pool drains and throws if a child cannot import the handler.
   *
   * The pool waits during outages. It drains and throws if the queue was never found, if it is deleted, or if access is
   * denied.
   *
   * @param {JobHandler<T>} handler @param {JobPoolOptions} [options]
   */
  runPool(handler, options = {}) {
    return runJobs(this._transport, this._path, {}, handler, options);
  }

  /**
   * This is runPool with an unlimited grace period by default, so aborting the signal does not affect a running job.
   * @param {JobHandler<T>} handler @param {JobPoolOptions} [options]
   */
  work(handler, options) {
    return this.runPool(handler, { gracePeriod: Infinity, ...options });
  }
}

/** @param {any} body @param {PushOptions} options @param {Record<string, any>} query */
function pushRequest(body, { priority = 0, delay = 0, trace, signal, ...unknown }, query) {
  rejectUnknownOptions("unique" in query ? "pushUnique" : "push", unknown);
  return {
    query: { ...query, priority: plainText(priority), delay: delayParameter(delay) },
    body,
    headers: traceHeaders(trace),
    signal,
  };
}

/** @param {any[]} keys */
const keysBody = (keys) => ({ keys: Array.isArray(keys) ? keys.map(exactInteger) : keys });

/** @param {string} name */
const schedulePath = (name) => "/jobs/schedules/" + quoted(name);
