import type { Trace } from "./jobs.mjs";
import type { JobSpec } from "./jobspec.mjs";
import type { Claim } from "./leases.mjs";
/** @import { Trace } from "./jobs.mjs" */
/** @import { JobSpec } from "./jobspec.mjs" */
/** @import { Claim } from "./leases.mjs" */
/** A negative delay is due now. @param {number} delay */
export declare const delayParameter: (delay: number) => number;
/**
 * Return the body for completeJob. Throw if JSON cannot represent it.
 * @param {any} grant @param {JobSpec[]} next @param {any} result
 */
export declare function completionBody(grant: any, next: JobSpec[], result: any): {
    next: {
        value: any;
        key: any;
        priority: any;
        unique: boolean | undefined;
        delay: string;
        unique_for: string;
    }[];
    result: any;
};
/**
 * Complete a job with a result and the next jobs. If the server rejects that, report a failed attempt and throw.
 * @param {Claim} claim @param {{next: unknown[], result: unknown}} body @param {Trace} [trace] the trace context of the next jobs
 */
export declare function completeJob(claim: Claim, body: {
    next: unknown[];
    result: unknown;
}, trace?: Trace): Promise<void>;
/**
 * Return a copy of a handler's result, because another job may change the original before it is sent. Return undefined if
 * the queue keeps no results, and throw a PermanentError if JSON cannot represent the result.
 * @param {any} grant @param {unknown} result
 */
export declare function keptResult(grant: any, result: unknown): any;
/**
 * Complete a job with the value of keptResult. A result that cannot be stored makes it a dead letter.
 * @param {Claim} claim @param {any} grant @param {unknown} result
 */
export declare function succeedJob(claim: Claim, grant: any, result: unknown): Promise<any>;
/**
 * Report what a handler has thrown. A Snooze with an invalid delay fails the attempt.
 * @param {Claim} claim @param {unknown} error @returns {Promise<void>}
 */
export declare function failJob(claim: Claim, error: unknown): Promise<void>;
