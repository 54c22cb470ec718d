import type { Cluster } from "./cluster.mjs";
import type { APIRequest, APIResponse } from "./request.mjs";
/** Sends attempts of a request until one gets a final response or the deadline passes. */
export declare class Attempts {
    #private;
    /** @param {Cluster} cluster @param {APIRequest} request @param {number} deadline */
    constructor(cluster: Cluster, request: APIRequest, deadline: number);
    /** @returns {Promise<APIResponse>} */
    run(): Promise<APIResponse>;
}
