import type { APIRequest } from "./request.mjs";
import type { Transport } from "./transport.mjs";
export type HeldLock = {
    /**
     * a fencing token, greater than all earlier tokens: the protected resource should
     * reject lower tokens
     */
    token: number | bigint;
    /**
     * aborted when another process may hold the lock
     */
    signal: AbortSignal;
};
export type LockOptions = {
    /**
     * limits the wait for the lock: 0 means not to wait, and the default is no limit
     */
    wait?: number;
    /**
     * 30 s by default. If this program crashes, the lock is free 2 s after the lease expires.
     */
    lease?: number;
    /**
     * cancels the wait. Once it is aborted, the release waits at most 2 s for a quorum.
     */
    signal?: AbortSignal;
};
/**
 * A job, a lock or a function call that this process holds under a lease, which it renews. The lease is counted from
 * the request that obtained or renewed it, because the response can be delayed indefinitely.
 */
export declare class Claim {
    #private;
    duration: number;
    /**
     * @param {Transport} transport @param {string} path the parent of the grant's ID
     * @param {{id: string, lease_ms: number, extend_wait_ms?: number}} grant
     * @param {() => number} age the greatest possible age of the lease
     * @param {boolean} [fixed] renewals do not state the duration
     */
    constructor(transport: Transport, path: string, grant: {
        id: string;
        lease_ms: number;
        extend_wait_ms?: number;
    }, age: () => number, fixed?: boolean);
    /** The path of the lease, relative to the API's root. */
    get path(): string;
    /** The signal that is aborted before another process can get the claim. regain replaces it. */
    get signal(): AbortSignal;
    /** Send a request about the claim, such as "done". @param {string} action @param {Partial<APIRequest>} [request] */
    ask(action: string, request?: Partial<APIRequest>): Promise<any>;
    /**
     * Stop the renewals, and release a lock. After an interruption, this does not wait through an outage.
     * @param {boolean} interrupted @param {AbortSignal} [signal] interrupts the release
     */
    release(interrupted: boolean, signal?: AbortSignal): Promise<any>;
    /** Renew the lease if a renewal is due, as after a long wait. Throw if the work must not start. */
    confirm(): Promise<void>;
    /**
     * Send a repeatable request about the claim until a server responds.
     * @param {string} action @param {Record<string, any>} query @param {AbortSignal} [signal]
     */
    askThroughOutages(action: string, query: Record<string, any>, signal?: AbortSignal): Promise<unknown>;
    /**
     * If the lease has expired, wait until it is renewed. Throw if the server rejects the renewal. This is only valid for a
     * cursor, whose renewal proves that no other reader has held it in the meantime.
     */
    regain(): Promise<void>;
    /** Start the renewals. onLost is called when the signal is aborted. @param {(reason: unknown) => void} [onLost] */
    startRenewing(onLost?: (reason: unknown) => void): void;
    stopRenewing(): Promise<void>;
}
/**
 * Acquire the lock, cursor or entry at a path, call run while holding it, and release it. See Network.lock.
 * @template T
 * @param {Transport} transport @param {string} name for messages @param {string} path
 * @param {Record<string, string>} query @param {LockOptions | undefined} options
 * @param {(claim: Claim, grant: any) => Promise<T> | T} run
 * @param {{body: any}} [entry] the value of an ephemeral entry @returns {Promise<T>}
 */
export declare function withLease<T>(transport: Transport, name: string, path: string, query: Record<string, string>, options: LockOptions | undefined, run: (claim: Claim, grant: any) => Promise<T> | T, entry?: {
    body: any;
}): Promise<T>;
