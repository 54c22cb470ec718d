// Reports the outcome of a job.

import { decoded, encoded, plainText } from "./encoding.mjs";
import {
  errorMessage,
  hasCode,
  isPermanent,
  logFailure,
  MosaikError,
  PermanentError,
  Snooze,
  withoutStack,
} from "./errors.mjs";
import { failureText } from "./handlers.mjs";
import { jobBody, traceHeaders } from "./jobspec.mjs";
import { randomKey } from "./platform.mjs";
/** @import { Trace } from "./jobs.mjs" */
/** @import { JobSpec } from "./jobspec.mjs" */
/** @import { Claim } from "./leases.mjs" */

/** A negative delay is due now. @param {number} delay */
export const delayParameter = (delay) => (delay < 0 ? 0 : delay);

/**
 * Return the body for completeJob. Throw if JSON cannot represent it.
 * @param {any} grant @param {JobSpec[]} next @param {any} result
 */
export function completionBody(grant, next, result) {
  const jobs = next.map((job) => jobBody({ ...job, key: job.key ?? randomKey() }));
  const body = { next: jobs, result: grant.keeps_result ? result : undefined };
  encoded(body);
  return body;
}

/** Whether the error of a completion without next jobs means that its result cannot be stored. @param {MosaikError} e */
const rejectsResult = (e) => e.status === 413 || hasCode(e, "invalid_argument");

/**
 * Complete a job with a result and the next jobs. If the server rejects that, report a failed attempt and throw.
 * @param {Claim} claim @param {{next: unknown[], result: unknown}} body @param {Trace} [trace] the trace context of the next jobs
 */
export async function completeJob(claim, body, trace) {
  await claim.stopRenewing();
  try {
    await claim.ask("complete", { body, headers: traceHeaders(trace) });
  } catch (e) {
    if (e instanceof MosaikError && e.effect === "none" && !hasCode(e, "aborted", "unavailable")) {
      const unstorable = e.status === 413 || (body.next.length === 0 && rejectsResult(e));
      await failJob(claim, unstorable ? new PermanentError(e.message) : e).catch(() => {}); // or the lease expires
    }
    throw e;
  }
}

/**
 * Return a copy of a handler's result, because another job may change the original before it is sent. Return undefined if
 * the queue keeps no results, and throw a PermanentError if JSON cannot represent the result.
 * @param {any} grant @param {unknown} result
 */
export function keptResult(grant, result) {
  if (result === undefined || !grant.keeps_result) return undefined;
  try {
    return decoded(encoded(result));
  } catch (e) {
    throw withoutStack(new PermanentError(`cannot encode the job's result: ${errorMessage(e)}`));
  }
}

/**
 * Complete a job with the value of keptResult. A result that cannot be stored makes it a dead letter.
 * @param {Claim} claim @param {any} grant @param {unknown} result
 */
export async function succeedJob(claim, grant, result) {
  if (result === undefined) return claim.ask("done");
  await completeJob(claim, { next: [], result }).catch((e) => {
    if (!rejectsResult(e)) throw e;
    logFailure(`the job ${plainText(grant.key)}`, e);
  });
}

/** @param {Claim} claim @param {string} text a message, or the result of failureText @param {boolean} permanent */
async function sendFailure(claim, text, permanent) {
  const [, message = text, traceback = ""] = /^(.*)\n\n(.*)$/s.exec(text) ?? [];
  await claim.ask("fail", { query: { permanent, backoff: !permanent }, body: { message, traceback } });
}

/**
 * Report what a handler has thrown. A Snooze with an invalid delay fails the attempt.
 * @param {Claim} claim @param {unknown} error @returns {Promise<void>}
 */
export async function failJob(claim, error) {
  if (!(error instanceof Snooze)) return sendFailure(claim, failureText(error), isPermanent(error));
  try {
    await claim.ask("snooze", { query: { delay: delayParameter(error.delay) } });
  } catch (e) {
    if (!hasCode(e, "invalid_argument")) throw e;
    logFailure("snoozing a job", e);
    await failJob(claim, e);
  }
}
