import type { Lane } from "./admission.mjs";
import type { Limits } from "./limits.mjs";
/** The wait of one call until the time "until". The owner must call close. */
export declare class Wait {
    #private;
    /**
     * @param {Limits} limits @param {string} subject identifies the lock, the queue or the job
     * @param {boolean} exclusive it serves one waiter at a time @param {number} until @param {AbortSignal} [signal]
     */
    constructor(limits: Limits, subject: string, exclusive: boolean, until: number, signal?: AbortSignal);
    /**
     * Wait for the next turn, and return the lane of its request and how long that may wait at the server.
     * @param {number} longest
     * @param {boolean} [skipLine] the last poll has kept a place among the waiters of a lock, or it may have been granted,
     *   and the waiters in the line may need that grant
     * @returns {Promise<{lane: Lane, wait: number}>}
     */
    nextPoll(longest: number, skipLine?: boolean): Promise<{
        lane: Lane;
        wait: number;
    }>;
    /** Release the permits. A repetition is harmless. */
    close(): void;
}
