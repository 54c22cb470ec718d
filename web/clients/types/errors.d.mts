export type ErrorCode = "canceled" | "unknown" | "invalid_argument" | "deadline_exceeded" | "not_found" | "already_exists" | "permission_denied" | "resource_exhausted" | "failed_precondition" | "aborted" | "out_of_range" | "unimplemented" | "internal" | "unavailable" | "data_loss" | "unauthenticated" | (string & {});
/**
 * @typedef {"canceled" | "unknown" | "invalid_argument" | "deadline_exceeded" | "not_found" | "already_exists"
 *   | "permission_denied" | "resource_exhausted" | "failed_precondition" | "aborted" | "out_of_range" | "unimplemented"
 *   | "internal" | "unavailable" | "data_loss" | "unauthenticated" | (string & {})} ErrorCode A served function can use others.
 */
/**
 * A request failed. code is a gRPC and Connect error code, such as "not_found", "invalid_argument" or "unavailable".
 * effect reports whether the request changed anything: "none", "applied" (a function ran and returned the error) or
 * "unknown". field names the invalid part of the request, if known. status is the HTTP status, or 0.
 */
export declare class MosaikError extends Error {
    /** @type {string} */
    code: string;
    /** @type {"none" | "applied" | "unknown"} */
    effect: "none" | "applied" | "unknown";
    /** @type {string} */
    field: string;
    status: number;
    /** @type {Record<string, any>} */
    _body: Record<string, any>;
    /** @param {number} status @param {any} body with code, message, effect and field @param {unknown} [cause] */
    constructor(status: number, body: any, cause?: unknown);
}
/** A log has removed items before they were read. lost is their number, and oldest is the first remaining offset. */
export declare class TrimmedError extends MosaikError {
    lost: number;
    oldest: number;
    /** @param {string} message @param {number} lost @param {number} oldest */
    constructor(message: string, lost: number, oldest: number);
}
/** A log has no room for an append. The message names the remedy, or the slowest consumer. */
export declare class LogFullError extends MosaikError {
    /** @param {MosaikError} error */
    constructor({ status, _body, effect }: MosaikError);
}
/**
 * A step was used for two writes. The attempt fails, even if the handler catches this. If one attempt uses a step twice, the
 * job is retried according to its policy; only a write that has thrown may be repeated. If a retry uses a step with another
 * method or other keys, the job becomes a dead letter.
 */
export declare class StepReusedError extends MosaikError {
    name: string;
}
/**
 * The job, item or batch of a step was finished before and its outcomes are gone, as after a seek. Catch this to skip the
 * finished work. Otherwise a job becomes a dead letter, and Cursor.run ends.
 */
export declare class AlreadyFinishedError extends MosaikError {
    name: string;
}
/** The job whose result was requested is a dead letter. lastError and traceback describe its last attempt. */
export declare class JobFailedError extends MosaikError {
    lastError: string;
    traceback: string;
    /** @param {string} key @param {string} lastError @param {string} [traceback] */
    constructor(key: string, lastError: string, traceback?: string);
}
/** Throw this from a job's handler to make the job a dead letter without further attempts. */
export declare class PermanentError extends Error {
    name: string;
}
/** Throw this from a job's handler to postpone the job. The attempt does not count. */
export declare class Snooze extends Error {
    delay: number;
    /** @param {number} delay */
    constructor(delay: number);
}
/** Return the exception for a write that was sent and then aborted with a reason. @param {unknown} reason */
export declare function withUnknownEffect(reason: unknown): unknown;
/** Remove stack frames that would show only the pool. @param {Error} error */
export declare const withoutStack: (error: Error) => Error & {
    stack: string;
};
/** Log a failure at the level that error trackers report. @param {string} subject @param {unknown} error */
export declare function logFailure(subject: string, error: unknown): void;
/** Return a thrown value, or a substitute if examining it throws, as with a revoked proxy. @param {unknown} error */
export declare function examinable(error: unknown): unknown;
/** Return the error for a request that is not sent. @param {string} field @param {string} message */
export declare const invalid: (field: string, message: string) => MosaikError;
/** Throw if a method has options that it does not know. @param {string} method @param {object} unknown */
export declare function rejectUnknownOptions(method: string, unknown: object): void;
/**
 * Report whether a later request can succeed without any change to the request or the configuration.
 * @param {unknown} e
 */
export declare const isTemporary: (e: unknown) => boolean;
/**
 * Report whether a write was rejected without effect for lack of disk space or memory, which other servers may have.
 * @param {MosaikError} e
 */
export declare const isFull: (e: MosaikError) => boolean;
/** Report whether the collection exists but the element does not. @param {unknown} e */
export declare const isMissing: (e: unknown) => boolean;
/**
 * Report whether a 404 may be caused by an outage: the server sees no node with the collection, or a proxy has no
 * server. Only the message distinguishes the first case from a deleted collection.
 * @param {MosaikError} e
 */
export declare const mayBeOutage: (e: MosaikError) => boolean;
/** Report whether a write was not applied because of its condition. @param {unknown} e @returns {e is MosaikError} */
export declare const isConflict: (e: unknown) => e is MosaikError;
/** Report whether the write for a batch has failed, but may succeed for smaller batches. @param {unknown} e */
export declare const needsSplit: (e: unknown) => boolean;
/** Report whether a handler's exception makes its job a dead letter. @param {any} e */
export declare const isPermanent: (e: any) => boolean;
/** Report whether a thrown value is a MosaikError with one of the codes. @param {unknown} e @param {...ErrorCode} codes */
export declare const hasCode: (e: unknown, ...codes: ErrorCode[]) => boolean;
/** Report whether an exception is a cancellation or a timeout, which a cleanup must not delay for long. @param {unknown} e */
export declare const isInterruption: (e: unknown) => boolean;
/** Describe a thrown value in a form that the server accepts. @param {unknown} error */
export declare function errorMessage(error: unknown): string;
