import type { Cluster } from "./cluster.mjs";
import type { MosaikError } from "./errors.mjs";
import type { Flight } from "./flight.mjs";
import type { Plan } from "./plan.mjs";
import type { APIRequest } from "./request.mjs";
/** @import { Cluster } from "./cluster.mjs" */
/** @import { MosaikError } from "./errors.mjs" */
/** @import { Flight } from "./flight.mjs" */
/** @import { Plan } from "./plan.mjs" */
/** @import { APIRequest } from "./request.mjs" */
export declare const maxHedgeInterval = 2000;
/** The permits of the attempts that a request has in flight beyond those which its admission covers. */
export declare class HedgePermits {
    #private;
    /** @type {(() => void) | undefined} continues the request once the connections of its abandoned attempts are free */
    afterReconnect: (() => void) | undefined;
    /** @param {Cluster} cluster @param {APIRequest} request @param {Flight} flight @param {Plan} plan */
    constructor(cluster: Cluster, request: APIRequest, flight: Flight, plan: Plan);
    /**
     * Get a permit for another attempt, or replace the latest of the attempts that need none. Return false if the attempt
     * must wait, because that one may only be slow, or until its connection is free.
     * @param {number} now
     */
    makeRoom(now: number): boolean;
    /** Keep only the permits that the attempts in flight need. */
    release(): void;
    /**
     * Yield the permits, because a server has responded that the request must wait for room or for a quorum. Another
     * attempt may still succeed, so it ends only if it has been silent for long and other calls are queued.
     * @param {MosaikError} error
     */
    letOthersPass(error: MosaikError): void;
}
