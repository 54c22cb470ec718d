// Steps: the writes of a handler that happen once.

import { encoded, plainText, queryText } from "./encoding.mjs";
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
/** @import { APIRequest } from "./attempts.mjs" */
/** @import { StepQuery } from "./transport.mjs" */

/**
 * @typedef {<T extends {_forStep(query: StepQuery, steps: StepUses): T}>(target: T, name: string) => T} Step
 *   Returns a collection or a log for one write, as in job.step(fees, "fee").add(account, 5). The write happens once, and
 *   every retry of the handler gets its first outcome. The name has 1 to 256 bytes; in a loop, include a stable id.
 *   The write fails after the handler has returned. See also StepReusedError, AlreadyFinishedError and docs/guide/exactly-once.md.
 *
 * @typedef {object} StepUses The steps of one attempt. It is a plain object, so that a child process can create it.
 * @property {unknown} [job] the key of a job or the offset of an item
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
 * @property {boolean} [repeated] a repetition has been reported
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
 * @template {{value: any}} T
 * @param {StepUses} steps @param {StepQuery} query @param {string} url @param {APIRequest} request
 * @param {(request: APIRequest) => Promise<T>} send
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
  const idle = !use.inFlight && !use.decided;
  // Equal writes of a batch are likely to come from a loop over its items.
  const mayRepeat = !(update || batch || query.strict);
  if (!((idle && !use.unknown) || (use.text === text && (idle || mayRepeat)))) {
    const error = reuseError(query.step, batch);
    steps.error ??= error;
    throw error;
  }
  (steps.uses ??= new Map()).set(query.step, use);
  const firstRepetition = !idle && !use.repeated;
  use.repeated ||= firstRepetition;
  use.text = text;
  use.inFlight++;
  steps.possibleOutcomes = (steps.possibleOutcomes ?? 0) + 1;
  try {
    const response = await send(firstRepetition ? reportRepetition(steps, query, request) : request);
    use.decided = true;
    checkKeys(steps, query, response.value);
    return response;
  } catch (e) {
    const finished = e instanceof MosaikError && e._body.already_finished;
    if (e instanceof MosaikError && e.effect === "none") use.decided ||= isMissing(e) || (isConflict(e) && !update);
    else use.unknown = true;
    if (finished || needsSplit(e)) steps.possibleOutcomes--;
    if (e instanceof MosaikError) checkKeys(steps, query, e._body);
    if (e instanceof MosaikError && e._body.step_reused) {
      const error = new StepReusedError(409, { ...e._body, permanent: Boolean(query.strict) });
      steps.error ??= error;
      throw error;
    }
    throw finished ? new AlreadyFinishedError(409, { code: "aborted", message: /** @type {Error} */ (e).message }) : e;
  } finally {
    use.inFlight--;
  }
}

/** Describe the job, item or batch of a step. @param {StepUses} steps @param {StepQuery} query */
const describeWork = (steps, query) =>
  query.first_offset ? `offsets ${query.first_offset} to ${query.last_offset}` : `job ${plainText(steps.job)}`;

/**
 * Warn about an equal write, and return a request that the server counts in its metric.
 * @param {StepUses} steps @param {StepQuery} query @param {APIRequest} request @returns {APIRequest}
 */
function reportRepetition(steps, query, request) {
  const work = describeWork(steps, query);
  console.warn(
    `an attempt has repeated the step "${query.step}" of ${work} with an equal write, which is applied only once; ` +
      "if that is not intended, give each write its own name and use strictSteps",
  );
  return { ...request, optional: { ...request.optional, repeated: "true" } };
}

/**
 * Warn if the body of a response has the outcome of a write with other keys.
 * @param {StepUses} steps @param {StepQuery} query @param {any} body
 */
function checkKeys(steps, query, body) {
  if (!body?.other_keys) return;
  const work = describeWork(steps, query);
  console.warn(
    `the retry of the step "${query.step}" of ${work} has other keys than its first write, and was not applied; ` +
      "if that is not intended, name steps by a stable id and use strictSteps",
  );
}

/** @param {string} name @param {boolean} batch */
function reuseError(name, batch) {
  const advice = batch
    ? "its first write counts for the whole batch, so a corrected handler must write the rest of this batch with other names"
    : "keep that name for the first write, and give each further write its own";
  const message = `not applied: the attempt has already used the step "${name}" for another write; ${advice}`;
  return new StepReusedError(0, { code: "invalid_argument", message });
}
