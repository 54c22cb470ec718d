import type { PoolOptions } from "./pool.mjs";
import type { Transport } from "./transport.mjs";
export type ServedFunction = (argument: any, call: {
    signal: AbortSignal;
}) => unknown;
/**
 * @callback ServedFunction
 * @param {any} argument
 * @param {{signal: AbortSignal}} call signal is aborted when the caller has given up, and at the end of the grace period
 * @returns {unknown}
 */
/**
 * Poll for the calls of a function, and send their results. See Network.serve.
 * @param {Transport} client @param {string} name @param {ServedFunction} run @param {PoolOptions} options
 */
export declare function serveFunction(client: Transport, name: string, run: ServedFunction, { workers, gracePeriod, signal, ...unknown }: PoolOptions): Promise<void>;
