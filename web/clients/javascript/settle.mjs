// Reports the outcome of a job.

import { encoded } from "./encoding.mjs";
import { errorMessage, hasCode, isPermanent, MosaikError, PermanentError, Snooze } from "./errors.mjs";
import { jobBody } from "./jobspec.mjs";
import { randomKey } from "./platform.mjs";
/** @import { JobSpec } from "./jobspec.mjs" */
/** @import { Claim } from "./leases.mjs" */

/** A negative delay is due now. @param {number} delay */
export const delayParameter = (delay) => (delay < 0 ? 0 : delay);

/**
 * Return the body for completeJob. Throw if JSON cannot represent it.
 * @param {any} grant @param {JobSpec[]} next @param {any} result
 */
export async function completionBody(grant, next, result) {
  const jobs = await Promise.all(next.map(async (job) => jobBody({ ...job, key: job.key ?? (await randomKey()) })));
  const body = { next: jobs, result: grant.keeps_result ? result : undefined };
  encoded(body);
  return body;
}

/**
 * Complete a job with a result and the next jobs. If the server rejects that, report a failed attempt and throw.
 * @param {Claim} claim @param {unknown} body
 */
export async function completeJob(claim, body) {
  await claim.stopRenewing();
  try {
    await claim.ask("complete", { body });
  } catch (e) {
    if (e instanceof MosaikError && e.effect === "none" && !hasCode(e, "aborted", "unavailable"))
      await failJob(claim, e.status === 413 ? new PermanentError(e.message) : e).catch(() => {}); // or the lease expires
    throw e;
  }
}

/**
 * Complete a job with what its handler has returned. A result that cannot be kept makes it a dead letter.
 * @param {Claim} claim @param {any} grant @param {unknown} result
 */
export async function succeedJob(claim, grant, result) {
  if (result === undefined || !grant.keeps_result) return claim.ask("done");
  return completionBody(grant, [], result).then(
    (body) =>
      completeJob(claim, body).catch((e) => {
        if (e.status !== 413) throw e;
      }),
    (e) => failJob(claim, new PermanentError(`cannot encode the job's result: ${e.message}`)),
  );
}

/**
 * Report what a handler has thrown. If that is not supported, release the job instead.
 * @param {Claim} claim @param {unknown} error
 */
export async function failJob(claim, error) {
  const query = error instanceof Snooze ? { delay: delayParameter(error.delay) } : {};
  const permanent = isPermanent(error);
  try {
    if (error instanceof Snooze) await claim.ask("snooze", { query });
    else
      await claim.ask("fail", { query: { permanent }, optional: { backoff: !permanent }, body: errorMessage(error) });
  } catch (e) {
    if (!hasCode(e, "not_found", "failed_precondition")) throw e;
    if (permanent) console.warn(`the job cannot become a dead letter and will be released: ${e}`);
    await claim.ask("return", { query });
  }
}
