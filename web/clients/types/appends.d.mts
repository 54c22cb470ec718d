import type { APIRequest } from "./request.mjs";
import type { Transport } from "./transport.mjs";
/**
 * Append the items of a request that has no parameters, and return their offsets.
 * @param {Transport} transport @param {APIRequest & {json: string}} request @param {number} count of its items
 * @returns {Promise<{first: number, last: number}>}
 */
export declare function appendShared(transport: Transport, request: APIRequest & {
    json: string;
}, count: number): Promise<{
    first: number;
    last: number;
}>;
