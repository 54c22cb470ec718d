// Steps: the writes of a handler that happen once.

import { encoded, queryText } from "./encoding.mjs";
import {
  AlreadyFinishedError,
  examinable,
  isConflict,
  isMissing,
  MosaikError,
  needsSplit,
  PermanentError,
  StepReusedError,
} from "./errors.mjs";
import { checkReturned } from "./handlers.mjs";
/** @import { APIRequest } from "./request.mjs" */
/** @import { StepQuery } from "./transport.mjs" */

/**
 * @typedef {<T extends {_forStep(query: StepQuery, steps: StepUses): T}>(target: T, name: string) => T} Step
 *   Returns a collection or a log for one write, as in job.step(fees, "fee").add(account, 5). The write happens once, and
 *   every retry of the handler gets its first outcome. The name has 1 to 256 bytes; in a loop, include a stable id.
 *   The write fails after the handler has returned. See also StepReusedError, AlreadyFinishedError and docs/guide/exactly-once.md.
 *
 * @typedef {object} StepUses The steps of one attempt. It is a plain object, so that a child process can create it.
 * @property {Map<string, StepUse>} [uses]
 * @property {boolean} [ended] the handler has returned
 * @property {number} [possibleOutcomes] while there are any, a batch must stay whole
 * @property {MosaikError} [error] of the first reuse
 *
 * @typedef {object} StepUse The latest write with a step.
 * @property {string} text describes the request
 * @property {number} inFlight
 * @property {boolean} [decided] a write has received the outcome
 * @property {boolean} [unknown] a write may have been applied
 */

/** Call a handler, and throw if it has reused a step. @param {StepUses} steps @param {() => unknown} handler */
export async function withSteps(steps, handler) {
  try {
    const value = await handler();
    checkReturned(value);
    if (steps.error) throw steps.error;
    return value;
  } catch (e) {
    throw examinable(e) instanceof PermanentError ? e : (steps.error ?? e);
  } finally {
    steps.ended = true;
  }
}

/**
 * Send a write, or throw if another write has its step. A collection cannot tell a second write with a step from the first
 * write of a retry, and would drop it.
 * @template T
 * @param {StepUses} steps @param {StepQuery} query @param {string} url @param {APIRequest} request
 * @param {() => Promise<T>} send
 */
export async function useStep(steps, query, url, request, send) {
  const { method, path, headers = {} } = request;
  if (steps.ended) {
    throw new MosaikError(0, { code: "failed_precondition", message: "a step needs a running handler" });
  }
  const update = "If-Match" in headers || "If-None-Match" in headers; // Its body depends on the current value.
  const batch = query.first_offset !== query.last_offset;
  const body = update || !("body" in request) ? "" : encoded(request.body);
  const text = [method, url + path + queryText(request.query ?? {}), body].join(" ");
  /** @type {StepUse} */
  const use = steps.uses?.get(query.step) ?? { text, inFlight: 0 };
  // An equal write after a success may come from a loop that intends both.
  const unusedOrFailed = !use.inFlight && !use.decided;
  if (!(unusedOrFailed && (use.text === text || !use.unknown))) {
    const error = reuseError(query.step, batch);
    steps.error ??= error;
    throw error;
  }
  (steps.uses ??= new Map()).set(query.step, use);
  use.text = text;
  use.inFlight++;
  steps.possibleOutcomes = (steps.possibleOutcomes ?? 0) + 1;
  try {
    const response = await send();
    use.decided = true;
    return response;
  } catch (e) {
    const finished = e instanceof MosaikError && e._body.already_finished;
    if (e instanceof MosaikError && e.effect === "none") use.decided ||= isMissing(e) || (isConflict(e) && !update);
    else use.unknown = true;
    if (finished || needsSplit(e)) steps.possibleOutcomes--;
    if (e instanceof MosaikError && e._body.step_reused) {
      const error = new StepReusedError(409, { ...e._body, permanent: true });
      steps.error ??= error;
      throw error;
    }
    throw finished ? new AlreadyFinishedError(409, { code: "aborted", message: /** @type {Error} */ (e).message }) : e;
  } finally {
    use.inFlight--;
  }
}

/** @param {string} name @param {boolean} batch */
function reuseError(name, batch) {
  const advice = batch
    ? "its first write counts for the whole batch, so a corrected handler must write the rest of this batch with other names"
    : "keep that name for the first write, and give each further write its own";
  const message = `not applied: the attempt has already used the step "${name}" for another write; ${advice}`;
  return new StepReusedError(0, { code: "invalid_argument", message });
}
