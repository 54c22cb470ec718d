/**
 * Wait for some time, or until the signal is aborted. A wait of more than 24 days ends early.
 * @param {number} time @param {AbortSignal} [signal] @returns {Promise<void>}
 */
export declare function sleep(time: number, signal?: AbortSignal): Promise<void>;
/**
 * Call expire after some time, and return a function that cancels this. If the event loop was blocked, responses that
 * arrived in the meantime are handled first, so that the program's own delay does not count as the server's silence.
 * @param {number} time @param {() => void} expire
 */
export declare function watchdog(time: number, expire: () => void): () => void;
export declare const lagCheckInterval = 100;
/**
 * Measures for how long the event loop was blocked. A short timeout must exclude that time, or else a busy program would
 * leave a lock held although its servers respond. The owner calls check at least once in each lagCheckInterval.
 */
export declare class LagMeter {
    #private;
    /** Return the lag since the previous check. */
    check(): number;
    /** Ignore the time since the previous check, in which the owner has waited for something else. */
    skip(): void;
}
/**
 * Return a function that returns the time since this call. It takes the larger of two readings, because the wall clock
 * can be set back and the monotonic clock can stop while the host is suspended.
 */
export declare function stopwatch(): () => number;
/** Exponential backoff with jitter. After about a second, it logs the reason for the retries once. */
export declare class Backoff {
    #private;
    /** @param {number} [immediate] the number of retries without a delay */
    constructor(immediate?: number);
    /** Return the time until the next attempt. @param {string} reason */
    delay(reason: string): number;
}
