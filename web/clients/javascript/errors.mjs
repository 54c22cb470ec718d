// The errors of the client.

const maxErrorLength = 2000; // characters of an error message that are sent; a queue keeps 1,024 bytes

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
export class MosaikError extends Error {
  /** @param {number} status @param {any} body with code, message, effect and field @param {unknown} [cause] */
  constructor(status, body, cause) {
    super(body?.message || `the server responded with HTTP status ${status}`, { cause });
    this.name = "MosaikError";
    /** @type {string} */
    this.code = body?.code ?? ([502, 503, 504].includes(status) ? "unavailable" : "unknown");
    /** @type {"none" | "applied" | "unknown"} */
    this.effect = body?.effect ?? (status < 500 ? "none" : "unknown");
    /** @type {string} */
    this.field = body?.field ?? "";
    this.status = status;
    /** @type {Record<string, any>} */
    this._body = body ?? {};
    Object.defineProperty(this, "_body", { enumerable: false });
  }
}

/** A log has removed items before they were read. lost is their number, and oldest is the first remaining offset. */
export class TrimmedError extends MosaikError {
  /** @param {string} message @param {number} lost @param {number} oldest */
  constructor(message, lost, oldest) {
    super(410, { code: "out_of_range", message });
    this.name = "TrimmedError";
    this.lost = lost;
    this.oldest = oldest;
  }
}

/** A log has no room for an append. The message names the remedy, or the slowest consumer. */
export class LogFullError extends MosaikError {
  /** @param {MosaikError} error */
  constructor({ status, _body, effect }) {
    super(status, { ..._body, effect });
    this.name = "LogFullError";
  }
}

/**
 * A step was used for two writes. The attempt fails, even if the handler catches this. If one attempt uses a step twice, the
 * job is retried according to its policy; only a write that has thrown may be repeated. If a retry uses a step with another
 * method or other keys, the job becomes a dead letter.
 */
export class StepReusedError extends MosaikError {
  name = "StepReusedError";
}

/**
 * The job, item or batch of a step was finished before and its outcomes are gone, as after a seek. Catch this to skip the
 * finished work. Otherwise a job becomes a dead letter, and Cursor.run ends.
 */
export class AlreadyFinishedError extends MosaikError {
  name = "AlreadyFinishedError";
}

/** The job whose result was requested is a dead letter. lastError and traceback describe its last attempt. */
export class JobFailedError extends MosaikError {
  /** @param {string} key @param {string} lastError @param {string} [traceback] */
  constructor(key, lastError, traceback = "") {
    super(0, {
      code: "unknown",
      effect: "applied",
      message: `the job ${key} has failed: ${lastError}`,
    });
    this.name = "JobFailedError";
    this.lastError = lastError;
    this.traceback = traceback;
  }
}

/** Throw this from a job's handler to make the job a dead letter without further attempts. */
export class PermanentError extends Error {
  name = "PermanentError";
}

/** Throw this from a job's handler to postpone the job. The attempt does not count. */
export class Snooze extends Error {
  /** @param {number} delay */
  constructor(delay) {
    super(`job snoozed for ${delay} ms`);
    this.name = "Snooze";
    this.delay = delay;
  }
}

// A child process recognizes subclasses by these names, which a minifier does not change.
Object.defineProperty(PermanentError.prototype, "name", { value: "PermanentError", writable: true });
Object.defineProperty(Snooze.prototype, "name", { value: "Snooze", writable: true });

/** Return the exception for a write that was sent and then aborted with a reason. @param {unknown} reason */
export function withUnknownEffect(reason) {
  if (!(reason instanceof MosaikError) || reason.effect === "unknown") return reason;
  return new MosaikError(0, { code: reason.code, message: reason.message, effect: "unknown" }, reason);
}

/** Remove stack frames that would show only the pool. @param {Error} error */
export const withoutStack = (error) => Object.assign(error, { stack: String(error) });

/** Log a failure at the level that error trackers report. @param {string} subject @param {unknown} error */
export function logFailure(subject, error) {
  try {
    console.error(`${subject.replaceAll("%", "%%")} failed:`, error);
  } catch {
    console.error(`${subject} failed: ${errorMessage(error)}`); // The value cannot be inspected.
  }
}

/** Return a thrown value, or a substitute if examining it throws, as with a revoked proxy. @param {unknown} error */
export function examinable(error) {
  try {
    isPermanent(error);
    return error;
  } catch {
    return withoutStack(new Error(errorMessage(error) || "the handler threw a value that cannot be examined"));
  }
}

/** Return the error for a request that is not sent. @param {string} field @param {string} message */
export const invalid = (field, message) => new MosaikError(0, { code: "invalid_argument", message, field });

/** Throw if a method has options that it does not know. @param {string} method @param {object} unknown */
export function rejectUnknownOptions(method, unknown) {
  for (const name of Object.keys(unknown)) throw invalid(name, `${method} has no option "${name}"`);
}

/**
 * Report whether a later request can succeed without any change to the request or the configuration.
 * @param {unknown} e
 */
export const isTemporary = (e) =>
  e instanceof MosaikError &&
  ([429, 499, 502, 503, 504].includes(e.status) || e.code === "unavailable" || e._body.renewable === true);

/**
 * Report whether a write was rejected without effect for lack of disk space or memory, which other servers may have.
 * @param {MosaikError} e
 */
export const isFull = (e) => e.effect === "none" && Boolean(e._body.disk_full || e._body.memory_full);

/** Report whether the collection exists but the element does not. @param {unknown} e */
export const isMissing = (e) => e instanceof MosaikError && e.status === 404 && e.field !== "";

/**
 * Report whether a 404 may be caused by an outage: the server sees no node with the collection, or a proxy has no
 * server. Only the message distinguishes the first case from a deleted collection.
 * @param {MosaikError} e
 */
export const mayBeOutage = (e) => e.status === 404 && (!e._body.code || e.message.startsWith("no node has "));

/** Report whether a write was not applied because of its condition. @param {unknown} e @returns {e is MosaikError} */
export const isConflict = (e) => e instanceof MosaikError && e.status === 412 && e.effect === "none";

/** Report whether the write for a batch has failed, but may succeed for smaller batches. @param {unknown} e */
export const needsSplit = (e) => e instanceof MosaikError && (e._body.batch_overlap === true || e.status === 413);

/** Report whether a handler's exception makes its job a dead letter. @param {any} e */
export const isPermanent = (e) =>
  e instanceof PermanentError ||
  (e instanceof StepReusedError && e._body.permanent === true) ||
  [e, e?.cause].some((x) => x instanceof AlreadyFinishedError);

/** Report whether a thrown value is a MosaikError with one of the codes. @param {unknown} e @param {...ErrorCode} codes */
export const hasCode = (e, ...codes) => e instanceof MosaikError && codes.includes(e.code);

/** Report whether an exception is a cancellation or a timeout, which a cleanup must not delay for long. @param {unknown} e */
export const isInterruption = (e) =>
  isTemporary(e) ||
  hasCode(e, "canceled", "deadline_exceeded") ||
  (e instanceof Error && (e.name === "AbortError" || e.name === "TimeoutError"));

/** Describe a thrown value in a form that the server accepts. @param {unknown} error */
export function errorMessage(error) {
  try {
    return new TextDecoder().decode(new TextEncoder().encode(String(error).slice(0, maxErrorLength))); // no lone surrogates
  } catch {
    return ""; // The value has no string form. The server records a default message.
  }
}
