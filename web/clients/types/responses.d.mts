import { MosaikError } from "./errors.mjs";
import type { Server } from "./cluster.mjs";
import type { HTTPResponse } from "./platform.mjs";
/** @import { Server } from "./cluster.mjs" */
/** @import { HTTPResponse } from "./platform.mjs" */
export declare const maxResponseLength: number;
export type ParsedResponse = {
    status: number;
    body?: any;
    replicated?: boolean;
};
/**
 * @typedef {{status: number, body?: any, replicated?: boolean}} ParsedResponse replicated reports that the response is
 *   the recorded outcome of the idempotency key.
 */
/** Return the error for a request that got no response. @param {Server} server @param {any} cause */
export declare function noResponse(server: Server, cause: any): MosaikError;
/**
 * Return the status and the decoded body of a complete response.
 * @param {HTTPResponse} http @param {string} text @returns {ParsedResponse}
 */
export declare function parseResponse(http: HTTPResponse, text: string): ParsedResponse;
