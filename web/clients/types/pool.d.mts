import type { Shutdown } from "./shutdown.mjs";
export type PoolOptions = {
    /**
     * the number of handlers that run concurrently
     */
    workers?: number;
    /**
     * drains the pool: it starts no further handlers, and returns when all have returned
     */
    signal?: AbortSignal;
    /**
     * how long the pool drains before it aborts the handlers' signals; 25 s by default
     */
    gracePeriod?: number;
};
export type Task = {
    /**
     * limits the handler
     */
    timeout: number;
    /**
     * runs the handler with the signal
     * of handler, which it aborts if the lease is lost, and sends the result; stopped is aborted at the end of the grace period
     */
    process: (handler: AbortController, stopped: AbortSignal) => Promise<void>;
    /**
     * gives back a task that arrived too late to start
     */
    release: () => Promise<void>;
};
/**
 * @typedef {object} PoolOptions
 * @property {number} [workers] the number of handlers that run concurrently
 * @property {AbortSignal} [signal] drains the pool: it starts no further handlers, and returns when all have returned
 * @property {number} [gracePeriod] how long the pool drains before it aborts the handlers' signals; 25 s by default
 */
/**
 * @typedef {object} Task A job or a call that a worker has taken.
 * @property {number} timeout limits the handler
 * @property {(handler: AbortController, stopped: AbortSignal) => Promise<void>} process runs the handler with the signal
 *   of handler, which it aborts if the lease is lost, and sends the result; stopped is aborted at the end of the grace period
 * @property {() => Promise<void>} release gives back a task that arrived too late to start
 */
/**
 * Run workers that each take a task and process it, until the pool is stopped. An exception from take stops the pool
 * and is thrown once it has drained.
 * @param {(draining: AbortSignal) => Promise<Task | undefined>} take @param {Shutdown} shutdown @param {PoolOptions} options
 */
export declare function runWorkers(take: (draining: AbortSignal) => Promise<Task | undefined>, shutdown: Shutdown, { workers, gracePeriod, signal }: PoolOptions): Promise<void>;
/** Throw unless a call of handler runs its body. @param {unknown} handler */
export declare function checkCallable(handler: unknown): void;
/** Throw unless count is a valid number of workers. @param {string} name @param {number} count */
export declare function checkCount(name: string, count: number): void;
/**
 * Limits the polls of a pool. One slot stays free until a worker returns from its task. The result of a short task is
 * therefore sent before the next poll, and does not compete with it for CPU time.
 */
export declare class PollLimit {
    #private;
    /** @template T @param {() => Promise<T>} poll @returns {Promise<T>} */
    run<T>(poll: () => Promise<T>): Promise<T>;
}
