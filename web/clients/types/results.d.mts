import type { Transport } from "./transport.mjs";
/**
 * Poll the status route at a path until a job has ended. See Queue.result.
 * @param {Transport} transport @param {string} path @param {any} key @param {number} timeout @param {AbortSignal} [signal]
 */
export declare function awaitResult(transport: Transport, path: string, key: any, timeout: number, signal?: AbortSignal): Promise<any>;
