import { Shutdown } from "./shutdown.mjs";
import { Wait } from "./waits.mjs";
import type { Cluster } from "./cluster.mjs";
import type { Existence } from "./existence.mjs";
import type { APIRequest, APIResponse } from "./request.mjs";
import type { StepUses } from "./steps.mjs";
export type StepQuery = Record<string, string>;
/** @import { Lane } from "./admission.mjs" */
/** @import { Cluster } from "./cluster.mjs" */
/** @import { Existence } from "./existence.mjs" */
/** @import { APIRequest, APIResponse } from "./request.mjs" */
/** @import { StepUses } from "./steps.mjs" */
/** @typedef {Record<string, string>} StepQuery */
export declare const maxWait = 25000;
/** Sends the requests of one client. */
export declare class Transport {
    #private;
    cluster: Cluster;
    timeout: number;
    isStep: boolean;
    /** @type {Record<string, string>} */
    claimHeaders: Record<string, string>;
    /** @type {Existence | undefined} set if the transport serves one run of a cursor or a worker group */
    existence: Existence | undefined;
    /** @param {Cluster} cluster */
    constructor(cluster: Cluster);
    /** Return the timeout of each request that releases a grant after an interruption. */
    withdrawTimeout(): number;
    /** Report whether the sender was told to stop, and has waited long enough for servers. */
    hasStalled(): boolean;
    /** Send a request, and return the decoded body of its response. @param {APIRequest} request @returns {Promise<any>} */
    ask(request: APIRequest): Promise<any>;
    /** Send a request that ends a lease after an interruption, with a short timeout. @param {APIRequest} request */
    cleanUp(request: APIRequest): Promise<any>;
    /** Send a request, and retry it after temporary failures. @param {APIRequest} request @returns {Promise<APIResponse>} */
    send(request: APIRequest): Promise<APIResponse>;
    /**
     * Return the wait for the lock, the queue or the job that a path and an optional key address.
     * @param {string} path @param {unknown} key @param {number} until @param {AbortSignal} [signal]
     */
    waitFor(path: string, key: unknown, until: number, signal?: AbortSignal): Wait;
    /**
     * Poll for a job or a lock until the time "until". Return the grant, and the greatest possible age of its lease.
     *
     * If nothing is granted in time, the grant is undefined for a job, and a lock throws "aborted". If the signal is
     * aborted, a grant that was on its way is passed to release.
     *
     * @param {string} path @param {Record<string, any>} query @param {number} until
     * @param {(grant: any) => Promise<unknown>} release @param {AbortSignal} [signal]
     * @param {Pick<APIRequest, "body" | "onProgress">} [content]
     * @returns {Promise<{grant: any, age: () => number}>}
     */
    claim(path: string, query: Record<string, any>, until: number, release: (grant: any) => Promise<unknown>, signal?: AbortSignal, content?: Pick<APIRequest, "body" | "onProgress">): Promise<{
        grant: any;
        age: () => number;
    }>;
}
/** Sends the requests of one pool or cursor, which end with its shutdown. Its workers bound them, so only polls have limits. */
export declare class PoolTransport extends Transport {
    shutdown: Shutdown;
    /** @override @param {APIRequest} request */
    send(request: APIRequest): Promise<APIResponse>;
    /** @override */
    hasStalled(): boolean;
}
/** Sends the write of the step that query describes. */
export declare class StepTransport extends Transport {
    #private;
    /** @param {Cluster} cluster @param {StepQuery} query @param {StepUses} steps */
    constructor(cluster: Cluster, query: StepQuery, steps: StepUses);
    /** @override @param {APIRequest} request */
    send(request: APIRequest): Promise<APIResponse>;
}
