import { MosaikError } from "./errors.mjs";
import { MustPinError } from "./request.mjs";
import type { Cluster } from "./cluster.mjs";
import type { Attempt, Flight } from "./flight.mjs";
import type { HedgePermits } from "./hedges.mjs";
import type { Plan } from "./plan.mjs";
import type { APIRequest } from "./request.mjs";
import type { ParsedResponse } from "./responses.mjs";
/** Remembers the failures of one request, and changes its plan after each. */
export declare class Retries {
    #private;
    /**
     * @param {Cluster} cluster @param {APIRequest} request @param {Flight} flight @param {Plan} plan
     * @param {HedgePermits} permits
     */
    constructor(cluster: Cluster, request: APIRequest, flight: Flight, plan: Plan, permits: HedgePermits);
    /**
     * Decide what follows an attempt that has ended without a response.
     * @param {Attempt} attempt @param {unknown} cause
     * @param {boolean} untrusted the certificate is invalid, and the next attempt trusts the same certificate authorities
     */
    connectionFailed(attempt: Attempt, cause: unknown, untrusted: boolean): void;
    /**
     * Decide what follows an error response. Return its error if that is the outcome of all attempts.
     * @param {Attempt} attempt @param {string} responder @param {ParsedResponse} response
     * @returns {MosaikError | undefined}
     */
    rejected({ server, pin, token }: Attempt, responder: string, response: ParsedResponse): MosaikError | undefined;
    /** Abandon all attempts, and return the exception for the request. */
    failure(): MosaikError | MustPinError;
}
