import { WriteKey } from "./keys.mjs";
import type { Server } from "./cluster.mjs";
import type { APIRequest } from "./request.mjs";
/** @import { Server } from "./cluster.mjs" */
/** @import { APIRequest } from "./request.mjs" */
export declare const maxInFlight = 10;
export type Attempt = {
    server: Server;
    /**
     * closes the connection
     */
    controller: AbortController;
    started: number;
    /**
     * the Mosaik-Server header
     */
    pin: string;
    token: string;
    first: boolean;
    /**
     * until when a slow upload can explain its silence
     */
    uploadUntil: number;
    /**
     * how many bytes of a large response have arrived; 0 for a small one
     */
    downloaded: number;
};
/**
 * @typedef {object} Attempt
 * @property {Server} server
 * @property {AbortController} controller closes the connection
 * @property {number} started
 * @property {string} pin the Mosaik-Server header
 * @property {string} token
 * @property {boolean} first
 * @property {number} uploadUntil until when a slow upload can explain its silence
 * @property {number} downloaded how many bytes of a large response have arrived; 0 for a small one
 */
/** Tracks the attempts of one request, so that a write is not applied twice and its error reports its effect. */
export declare class Flight {
    #private;
    write: boolean;
    delivery: import("./request.mjs").Delivery;
    pinned: boolean;
    key: WriteKey;
    /** @type {Attempt[]} in flight, the oldest first */
    attempts: Attempt[];
    count: number;
    keyAge: () => number;
    uncertain: boolean;
    retryUntil: number;
    /** @param {APIRequest} request */
    constructor(request: APIRequest);
    mayBeApplied(): boolean;
    /** Report whether a pinned request can still move to another server. */
    canRepin(): boolean;
    /**
     * Report whether another attempt could apply the write twice, as after this process was frozen or suspended.
     * @param {number} wait
     */
    mayHaveLostKey(wait: number): boolean;
    /**
     * Return the exception for an aborted signal. The client's own signals have reasons that say nothing about this
     * write.
     * @param {unknown} reason
     */
    abortError(reason: unknown): unknown;
    /** @param {Attempt} attempt @param {boolean} [sent] */
    abandon(attempt: Attempt, sent?: boolean): void;
    abandonAll(): void;
    /** Record that an attempt may have been applied. Retries must then end before the servers forget the key. */
    responseLost(): void;
}
