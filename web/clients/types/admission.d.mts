import type { Limits } from "./limits.mjs";
export type Lane = "call" | "check" | "stale" | "pinned" | "renewal" | "release" | "poll" | "none";
/** The permits of one request. The owner must call release, even after an error. */
export declare class Admission {
    #private;
    limits: Limits;
    mayYield: boolean;
    freeAttempts: number;
    hasYielded: boolean;
    /** @param {Limits} limits @param {Lane} lane @param {string} path @param {AbortSignal} [signal] */
    constructor(limits: Limits, lane: Lane, path: string, signal?: AbortSignal);
    /**
     * Wait for the permits, and return the deadline. Throw if that takes too long, or when the signal is aborted.
     *
     * A release has a short timeout, so that an outage does not delay an interruption. That timeout restarts while the requests
     * ahead of it get responses or the program delays them. Otherwise a program that cancels many holders would leave locks held.
     * @param {number} start @param {number} timeout @returns {number | Promise<number>}
     */
    enter(start: number, timeout: number): number | Promise<number>;
    /** Give the queued releases more time, because this request has got a final response or was delayed by the program. */
    restartQueueTimeout(): void;
    /**
     * Let other calls pass, because this one must wait for room or for a quorum. It has no attempt in flight.
     *
     * It then counts against a limit of the calls that wait for the same thing, which bounds their request rate.
     * @param {boolean} isFull
     */
    yieldPermits(isFull: boolean): void;
    /**
     * Wait for the permits of the next attempt. Return false if that takes too long, or when the signal is aborted.
     * @param {number} deadline
     */
    resume(deadline: number): Promise<boolean>;
    release(): void;
}
