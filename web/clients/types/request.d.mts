import type { Admission, Lane } from "./admission.mjs";
import type { Attempt } from "./flight.mjs";
import type { WriteKey } from "./keys.mjs";
import type { HTTPResponse } from "./platform.mjs";
import type { Shutdown } from "./shutdown.mjs";
import type { LagMeter } from "./timing.mjs";
export type Delivery = "repeatable" | "replicated" | "pinned" | "once";
export type APIRequest = {
    method: string;
    /**
     * relative to the API's root
     */
    path: string;
    /**
     * see queryText
     */
    query?: Record<string, any>;
    /**
     * must not be undefined if the property exists
     */
    body?: any;
    /**
     * the body, if it is already encoded
     */
    json?: string;
    headers?: Record<string, string>;
    /**
     * "replicated" by default; ignored for GET
     */
    delivery?: Delivery;
    /**
     * for all attempts
     */
    timeout?: number;
    /**
     * transfers extend timeout if they extend the client's timeout
     */
    extensible?: boolean;
    /**
     * replaces a shorter timeout once a large response is arriving
     */
    downloadTimeout?: number;
    /**
     * the minimum hedge delay
     */
    hedgeAfter?: number;
    /**
     * how long the server may take to respond
     */
    wait?: number;
    /**
     * the parameter timeout. It shrinks near the deadline, so that the server's error
     * arrives.
     */
    serverTimeout?: number;
    /**
     * the parameter timeout of a function call, from which the time in the queue is
     * deducted
     */
    callTimeout?: number;
    /**
     * selects the limits; "call" by default, and the transport recognizes "stale" and "pinned"
     */
    lane?: Lane;
    /**
     * has the permits of the request; with it, further hedges need permits too
     */
    admission?: Admission;
    /**
     * the admission belongs to another request, so this one never yields its permits
     */
    isProbe?: boolean;
    /**
     * ask for heartbeats while the server waits; a pinned request always does
     */
    heartbeat?: boolean;
    /**
     * return as soon as a successful response has its headers
     */
    stream?: boolean;
    /**
     * the replicated idempotency key, which the caller releases; a new one by default
     */
    key?: WriteKey;
    /**
     * abandons the request, which then throws the signal's reason
     */
    signal?: AbortSignal;
    /**
     * gets what has arrived of a large, successful response
     */
    onProgress?: (text: string) => void;
    /**
     * how long after its start the request ignores the signal
     */
    linger?: number;
    /**
     * excludes the lag of the event loop from the timeout; a started shutdown does that too
     */
    lag?: LagMeter;
    /**
     * of the pool or the cursor that sends the request; it can shorten the timeout
     */
    shutdown?: Shutdown;
    /**
     * shared by requests; it has the index of the server at which one of them was
     * abandoned, and the next one starts there
     */
    affinity?: {
        server?: number;
    };
};
export type APIResponse = {
    value: any;
    http: HTTPResponse;
    attempt: Attempt;
    repeated: boolean;
};
/** @import { Admission, Lane } from "./admission.mjs" */
/** @import { Attempt } from "./flight.mjs" */
/** @import { WriteKey } from "./keys.mjs" */
/** @import { HTTPResponse } from "./platform.mjs" */
/** @import { Shutdown } from "./shutdown.mjs" */
/** @import { LagMeter } from "./timing.mjs" */
/**
 * @typedef {"repeatable" | "replicated" | "pinned" | "once"} Delivery How a request is kept from taking effect twice.
 *   "repeatable": a repetition is harmless. "replicated": the collection remembers the idempotency key, so any server
 *   can handle an attempt. "pinned": one server process remembers the key; each attempt names it, and all others reject
 *   it. "once": another server is tried only if no attempt can have been applied.
 *
 * @typedef {object} APIRequest
 * @property {string} method
 * @property {string} path relative to the API's root
 * @property {Record<string, any>} [query] see queryText
 * @property {any} [body] must not be undefined if the property exists
 * @property {string} [json] the body, if it is already encoded
 * @property {Record<string, string>} [headers]
 * @property {Delivery} [delivery] "replicated" by default; ignored for GET
 * @property {number} [timeout] for all attempts
 * @property {boolean} [extensible] transfers extend timeout if they extend the client's timeout
 * @property {number} [downloadTimeout] replaces a shorter timeout once a large response is arriving
 * @property {number} [hedgeAfter] the minimum hedge delay
 * @property {number} [wait] how long the server may take to respond
 * @property {number} [serverTimeout] the parameter timeout. It shrinks near the deadline, so that the server's error
 *   arrives.
 * @property {number} [callTimeout] the parameter timeout of a function call, from which the time in the queue is
 *   deducted
 * @property {Lane} [lane] selects the limits; "call" by default, and the transport recognizes "stale" and "pinned"
 * @property {Admission} [admission] has the permits of the request; with it, further hedges need permits too
 * @property {boolean} [isProbe] the admission belongs to another request, so this one never yields its permits
 * @property {boolean} [heartbeat] ask for heartbeats while the server waits; a pinned request always does
 * @property {boolean} [stream] return as soon as a successful response has its headers
 * @property {WriteKey} [key] the replicated idempotency key, which the caller releases; a new one by default
 * @property {AbortSignal} [signal] abandons the request, which then throws the signal's reason
 * @property {(text: string) => void} [onProgress] gets what has arrived of a large, successful response
 * @property {number} [linger] how long after its start the request ignores the signal
 * @property {LagMeter} [lag] excludes the lag of the event loop from the timeout; a started shutdown does that too
 * @property {Shutdown} [shutdown] of the pool or the cursor that sends the request; it can shorten the timeout
 * @property {{server?: number}} [affinity] shared by requests; it has the index of the server at which one of them was
 *   abandoned, and the next one starts there
 *
 * @typedef {{value: any, http: HTTPResponse, attempt: Attempt, repeated: boolean}} APIResponse repeated reports that
 *   another attempt may also have been applied.
 */
/** The server cannot replicate the idempotency key, and no attempt was applied. */
export declare class MustPinError extends Error {
}
/**
 * Report whether a server can respond that a write is a duplicate, even of another of its own attempts.
 * @param {APIRequest} request
 */
export declare function mayBeDuplicate({ method, query }: APIRequest): boolean;
