import type { Transport } from "./transport.mjs";
export type Claimed = {
    grant: any;
    age: () => number;
};
export type Loss = Record<string, any>;
export type Completion = {
    entry: {
        id: string;
        result?: unknown;
    };
    separately: () => Promise<void>;
};
export type Sender = {
    worker: string;
    sequences: number[];
    sending?: Promise<void>;
};
/**
 * @typedef {{grant: any, age: () => number}} Claimed
 * @typedef {Record<string, any>} Loss The items that a log has removed before any worker took them.
 * @typedef {{entry: {id: string, result?: unknown}, separately: () => Promise<void>}} Completion
 * @typedef {{worker: string, sequences: number[], sending?: Promise<void>}} Sender It has one batch in flight at a time. A
 *   claim is identified by worker, its index and its sequence number.
 */
/** Claims jobs only for idle workers. Batches overlap only if the server is distant or the workers do not fit into one. */
export declare class JobBatcher {
    #private;
    backlog: number;
    /** @param {Transport} transport @param {string} path @param {{lease: number}} query @param {AbortSignal} draining */
    constructor(transport: Transport, path: string, query: {
        lease: number;
    }, draining: AbortSignal);
    /**
     * Start the batches if the response to a take reports further jobs. A worker group does not count them.
     * @param {{ready?: number, more?: boolean}} grant
     */
    noteBacklog(grant: {
        ready?: number;
        more?: boolean;
    }): void;
    /**
     * Return a job or a loss, or undefined if the next batch has neither for this worker.
     * @returns {Promise<Claimed | {loss: Loss} | undefined>}
     */
    take(): Promise<Claimed | {
        loss: Loss;
    } | undefined>;
    /** Complete a job with the next batch, or separately. @param {any} grant @param {unknown} value @param {() => Promise<void>} separately */
    complete(grant: any, value: unknown, separately: () => Promise<void>): Promise<void>;
    /** Send the remaining completions. */
    close(): Promise<void>;
}
