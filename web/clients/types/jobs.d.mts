import { Collection } from "./collections.mjs";
import type { ReadOptions } from "./collections.mjs";
import type { JobPolicy } from "./config.mjs";
import type { JobOptions, JobSpec } from "./jobspec.mjs";
import type { PoolOptions } from "./pool.mjs";
import type { CallOptions, ExtraOptions } from "./signals.mjs";
import type { Step } from "./steps.mjs";
export type Trace = {
    traceparent?: string;
    tracestate?: string;
    baggage?: string;
};
export type Job<T = any> = {
    key: any;
    value: T;
    priority: any;
    attempt: number;
    /**
     * the time of the push, in RFC 3339 format
     */
    enqueued: string;
    /**
     * the error message of the latest failed attempt
     */
    lastError: string;
    /**
     * the innermost stack frames of that attempt, if it has any
     */
    traceback?: string;
    /**
     * the trace context of the push, which doneAndEnqueue passes on to the next jobs
     */
    trace: Trace;
    /**
     * aborted when another worker may get the job, when a renewal finds that the job was
     * replaced or removed, at the pool's timeout, and at the end of its grace period
     */
    signal: AbortSignal;
    /**
     * returns a collection or a log for one write, which happens once for this job
     */
    step: Step;
    /**
     * requests an ID that is the same in all attempts and differs for every other job, even
     * one with the same key. Use it as the idempotency key for an external API.
     */
    id: () => Promise<string>;
    /**
     * completes the job and adds
     * the next jobs to the same queue in one atomic write, and returns their keys. If the server rejects the write, for
     * example because the queue is full, that error is a failed attempt. The handler's return value is then ignored.
     */
    doneAndEnqueue: (next: JobSpec<T>[], options?: {
        result?: any;
    }) => Promise<any[]>;
};
export type JobHandler<T = any> = ((job: Job<T>) => unknown) | URL | string;
export type JobPoolOptions = PoolOptions & {
    lease?: number;
    timeout?: number;
    processes?: number;
    maxJobsPerChild?: number;
};
export type PushOptions = CallOptions & {
    priority?: any;
    delay?: number;
    trace?: Trace;
};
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
export declare class Queue<T extends Bound[0] = any, Bound extends [any] = [any]> extends Collection {
    /**
     * Add a job and return its key, which is random by default. A job with the same key is replaced.
     * If a bounded queue is full, wait for room until the timeout, and then throw the code resource_exhausted. With evict,
     * the queue instead drops its newest waiting job of the lowest priority, which may be this one.
     * @param {T} value @param {PushOptions & {key?: any, evict?: boolean}} [options] @returns {Promise<any>}
     */
    push(value: T, { key, evict, ...options }?: PushOptions & {
        key?: any;
        evict?: boolean;
    }): Promise<any>;
    /**
     * Add a job and return true, unless a job with this key is waiting or running, or was completed within uniqueFor.
     * If a dead letter has the key, throw the code already_exists.
     * @param {T} value @param {PushOptions & {key: any, uniqueFor?: number}} options
     */
    pushUnique(value: T, { key, uniqueFor, ...options }: PushOptions & {
        key: any;
        uniqueFor?: number;
    }): Promise<boolean>;
    /**
     * Return the value of a job, or undefined.
     * @param {any} key @param {ReadOptions} [options] @returns {Promise<T | undefined>}
     */
    get(key: any, { strong, signal, ...unknown }?: ReadOptions): Promise<T | undefined>;
    /** Remove a job. The result's ok reports whether it existed. @param {any} key @param {ExtraOptions} [options] */
    delete(key: any, options?: ExtraOptions): Promise<import("./collections.mjs").Outcome>;
    /** Make a failed (dead-letter) or delayed job ready. @param {any} key @param {ExtraOptions} [options] */
    retry(key: any, options?: ExtraOptions): Promise<import("./collections.mjs").Outcome>;
    /** Make all dead letters ready, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
    retryFailed(options?: ExtraOptions): Promise<number>;
    /** Remove all dead letters, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
    purgeFailed(options?: ExtraOptions): Promise<number>;
    /**
     * Yield jobs in dequeue order, with key, value, priority, state and attempts. The queue adds enqueued,
     * last_error, traceback and failed_at where they apply.
     * @param {ReadOptions & {state?: "ready" | "delayed" | "taken" | "failed"}} [options]
     */
    items({ state, strong, signal, ...unknown }?: ReadOptions & {
        state?: "ready" | "delayed" | "taken" | "failed";
    }): AsyncGenerator<any, void, void>;
    /**
     * Return the number of jobs in each state, and the other statistics that docs/reference/http-jobs.md lists.
     * @param {ExtraOptions} [options]
     */
    stats(options?: ExtraOptions): Promise<any>;
    /**
     * Return the state of a job, with attempts and any last_error, traceback, until, finished_at and result. The state
     * is "ready", "delayed", "taken", "failed", "completed" or "unknown".
     * @param {any} key @param {ExtraOptions} [options]
     */
    status(key: any, options?: ExtraOptions): Promise<any>;
    /**
     * Wait until a job is completed, and return what its handler has returned. The policy needs a resultTTL.
     *
     * Throw JobFailedError if the job becomes a dead letter. The code of any other error is "not_found" if the queue does
     * not know the key, and "deadline_exceeded" after the timeout.
     * @param {any} key @param {{timeout?: number, signal?: AbortSignal}} [options] @returns {Promise<any>}
     */
    result(key: any, { timeout, signal, ...unknown }?: {
        timeout?: number;
        signal?: AbortSignal;
    }): Promise<any>;
    /**
     * Store a schedule, so that the queue itself enqueues a job with the value once for each tick.
     *
     * Give either a cron expression with an IANA time zone (UTC by default), or an interval. After an outage, the latest
     * catchUp ticks are enqueued. A job's key is key or name, "@" and the tick, unless the job is unique. Repeating the call
     * is harmless. docs/reference/jobs.md has the details.
     * @param {string} name @param {T} value
     * @param {JobOptions & CallOptions & {cron?: string, timeZone?: string, every?: number, catchUp?: number}} options
     */
    setSchedule(name: string, value: T, { cron, timeZone, every, catchUp, signal, ...options }: JobOptions & CallOptions & {
        cron?: string;
        timeZone?: string;
        every?: number;
        catchUp?: number;
    }): Promise<void>;
    /**
     * Return the stored schedules with their ticks, `last_job` and `skip_reason`; see docs/reference/jobs.md.
     * @param {ExtraOptions} [options] @returns {Promise<any[]>}
     */
    schedules(options?: ExtraOptions): Promise<any[]>;
    /**
     * Pause a schedule, and return whether it exists. The ticks during the pause are skipped.
     * @param {string} name @param {ExtraOptions} [options]
     */
    pauseSchedule(name: string, options?: ExtraOptions): Promise<boolean>;
    /** Resume a schedule, and return whether it exists. @param {string} name @param {ExtraOptions} [options] */
    resumeSchedule(name: string, options?: ExtraOptions): Promise<boolean>;
    /** Remove a schedule, and return whether it existed. @param {string} name @param {ExtraOptions} [options] */
    deleteSchedule(name: string, options?: ExtraOptions): Promise<boolean>;
    /**
     * Stop all workers from claiming jobs. The queue still accepts jobs, and running jobs continue.
     * @param {ExtraOptions} [options]
     */
    pause(options?: ExtraOptions): Promise<void>;
    /** Resume a paused queue. @param {ExtraOptions} [options] */
    resume(options?: ExtraOptions): Promise<void>;
    /**
     * Remove all jobs. forgetCompleted also removes the results, and the keys that uniqueFor would skip.
     * @param {CallOptions & {forgetCompleted?: boolean}} [options]
     */
    clear({ forgetCompleted, signal, ...unknown }?: CallOptions & {
        forgetCompleted?: boolean;
    }): Promise<import("./collections.mjs").Outcome>;
    /**
     * Remove all jobs in a state, and return their number.
     * @param {"ready" | "delayed" | "failed" | "completed"} state @param {ExtraOptions} [options] @returns {Promise<number>}
     */
    purge(state: "ready" | "delayed" | "failed" | "completed", options?: ExtraOptions): Promise<number>;
    /** Make all delayed jobs ready, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
    retryDelayed(options?: ExtraOptions): Promise<number>;
    /**
     * Make the failed and delayed jobs with these keys ready, and return their number.
     * @param {any[]} keys @param {ExtraOptions} [options] @returns {Promise<number>}
     */
    retryMany(keys: any[], options?: ExtraOptions): Promise<number>;
    /**
     * Remove the jobs with these keys, and return their number.
     * @param {any[]} keys @param {ExtraOptions} [options] @returns {Promise<number>}
     */
    deleteMany(keys: any[], options?: ExtraOptions): Promise<number>;
    /** Return the queue's retry policy. @param {ExtraOptions} [options] */
    policy(options?: ExtraOptions): Promise<JobPolicy>;
    /**
     * Replace the queue's retry policy.
     * @param {JobPolicy} policy @param {ExtraOptions} [options]
     */
    setPolicy(policy: JobPolicy, options?: ExtraOptions): Promise<void>;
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
    runPool(handler: JobHandler<T>, options?: JobPoolOptions): Promise<void>;
    /**
     * This is runPool with an unlimited grace period by default, so aborting the signal does not affect a running job.
     * @param {JobHandler<T>} handler @param {JobPoolOptions} [options]
     */
    work(handler: JobHandler<T>, options?: JobPoolOptions): Promise<void>;
}
