import type { Cluster, Server } from "./cluster.mjs";
import type { Attempt } from "./flight.mjs";
import type { APIRequest } from "./request.mjs";
/** The next attempt and the deadline of one request. Responses, failures and silence change them. */
export declare class Plan {
    #private;
    deadline: number;
    /** The index of the next attempt's server. */
    index: number;
    /** The server process that a pinned request names. */
    pin: string;
    started: number;
    nextAt: number;
    margin: number;
    final: boolean;
    /**
     * @param {Cluster} cluster @param {APIRequest} request @param {number} deadline
     * @param {boolean} needsSpace makes the first attempt avoid the servers that were full recently
     */
    constructor(cluster: Cluster, request: APIRequest, deadline: number, needsSpace: boolean);
    /** Start the next attempt at once, at this server. @param {Server} server */
    repeatAt(server: Server): void;
    /** Move a pinned request to the next server. That is safe only if no attempt can have been applied. */
    pinNextServer(): void;
    /** Start no further attempts, and give those in flight some time to succeed. @param {number} wait */
    finish(wait: number): void;
    /**
     * Restart the default timeout after progress, up to the time that the bodies need at the minimum rate.
     * @param {Attempt} attempt @param {number} size of the request's body
     */
    transferred(attempt: Attempt, size: number): void;
    /**
     * Restore the deadline after a server has responded with a temporary error. A server that waits looks like a slow
     * upload, so each repetition of a large request would extend the timeout.
     */
    revokeExtension(): void;
}
