import { MosaikError } from "./errors.mjs";
/** A semaphore that serves its waiters in order. */
declare class Semaphore {
    #private;
    /** @param {number} size */
    constructor(size: number);
    isIdle(): boolean;
    hasQueue(): boolean;
    tryAcquire(): boolean;
    /**
     * Wait after tryAcquire has failed, and return a function that cancels the wait.
     * @param {(granted: boolean) => void} granted is called when the caller holds a unit, or is dismissed
     */
    enqueue(granted: (granted: boolean) => void): () => undefined;
    release(): undefined;
    /** Wake the first waiters without a unit. @param {number} count */
    dismiss(count: number): void;
}
/** A place within a limit, or in its queue. It can be requested again after its release. */
export declare class Permit {
    #private;
    name: string;
    granted: boolean;
    /** @type {(() => void) | undefined} is called when a queued permit is granted or dismissed */
    onWake: (() => void) | undefined;
    /** @param {Limits} limits @param {string} name of the limit @param {number} size of the limit */
    constructor(limits: Limits, name: string, size: number);
    /** Grant the permit or add it to the queue, and return whether it is granted. A repetition is harmless. */
    request(): boolean;
    /** Grant the permit if one is free, and return whether it was. */
    tryAcquire(): boolean;
    /** Report whether permits of the same limit are queued. */
    hasQueue(): boolean;
    /** Pass the permit on to the next call, or remove it from the queue. A repetition is harmless. */
    release(): void;
}
/** The limits for one list of servers. */
export declare class Limits {
    #private;
    hedges: Semaphore;
    /** @type {Map<string, Semaphore>} by name */
    inUse: Map<string, Semaphore>;
    releasesRestartedAt: number;
    /** Report whether calls are queued. */
    hasBacklog(): boolean;
    /** Report whether calls or waiters are queued. */
    hasQueue(): boolean;
    /**
     * Wait until one of the requested permits is granted or dismissed, the time "until" has come, or the signal is aborted.
     * @param {Permit[]} permits @param {number} until @param {AbortSignal} [signal] @param {boolean} [isCall]
     */
    wait(permits: Permit[], until: number, signal?: AbortSignal, isCall?: boolean): Promise<void>;
}
/**
 * Wait like Limits.wait for permits that are queued, but without counting as a queued request.
 * @param {Permit[]} permits @param {number} until @param {AbortSignal} [signal]
 */
export declare function awaitPermits(permits: Permit[], until: number, signal?: AbortSignal): Promise<void>;
export declare function notSent(): MosaikError;
/** Return the limits for the URLs of a client's servers, in any order. @param {string[]} urls */
export declare function limitsOf(urls: string[]): Limits;
export {};
