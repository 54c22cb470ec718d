import type { Transport } from "./transport.mjs";
/** @import { Transport } from "./transport.mjs" */
export declare const maxBatch = 64;
/**
 * Return the onProgress of a request that claims jobs. Only progress causes renewals, so the jobs of a stalled download
 * expire.
 * @param {Transport} transport @param {string} path @param {number} lease
 * @param {() => string[]} [waiting] returns the IDs of further jobs, whose completions wait for the download
 * @returns {(text: string) => void}
 */
export declare function renewOnProgress(transport: Transport, path: string, lease: number, waiting?: () => string[]): (text: string) => void;
