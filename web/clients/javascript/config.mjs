// The settings of collections and the retry policy of queues.

import { durationText, parseDuration, wholeMilliseconds } from "./encoding.mjs";
import { invalid } from "./errors.mjs";

/**
 * @typedef {object} JobPolicy How a queue retries failed jobs and keeps dead letters. The queue stores it, so it applies
 *   to all workers. 0 selects the default, and so does a missing field, except in configureCollection.
 * @property {number} [maxAttempts] attempts before a job becomes a dead letter; unlimited by default
 * @property {number} [backoff] before the first retry; 1 s by default
 * @property {number} [maxBackoff] 5 minutes by default
 * @property {number} [multiplier] growth of the backoff per attempt; 2 by default
 * @property {number} [jitter] fraction by which a backoff varies; 0.25 by default
 * @property {number} [failedTTL] how long dead letters are kept; unlimited by default
 * @property {number} [maxFailed] number of dead letters that are kept; docs/reference/jobs.md describes the default
 * @property {number} [resultTTL] how long completed jobs and their results are kept; none are by default
 * @property {number} [maxResultBytes] limit of their total size; 64 MiB by default
 *
 * @typedef {object} CollectionConfig
 * @property {number} [quota] limit of the size in bytes; 0 means no limit
 * @property {number} [bound] limit of the elements of a list or queue; 0 means no limit
 * @property {JobPolicy} [policy] for a queue
 * @property {number} [keepBytes] how much a log keeps; 0 means no limit
 * @property {number} [keepFor] how long a log keeps an item; 0 means no limit
 *
 * @typedef {"map" | "set" | "list" | "cell" | "once" | "queue" | "log" | "lock" | "keyedlock"} CollectionKind
 *   The known kinds of collections. Methods also accept any other string.
 *
 * @typedef {CollectionConfig & {kind: string, name: string, source: string, state: string}} CollectionInfo A collection
 *   that the nodes serve. source is "runtime", or "flag" if it is given on the nodes' command line. state is "ready" or
 *   "creating".
 */

/** @type {Record<string, string>} */
const policyFields = {
  maxAttempts: "max_attempts",
  backoff: "backoff",
  maxBackoff: "max_backoff",
  multiplier: "multiplier",
  jitter: "jitter",
  failedTTL: "failed_ttl",
  maxFailed: "max_failed",
  resultTTL: "result_ttl",
  maxResultBytes: "max_result_bytes",
};
const policyDurations = ["backoff", "max_backoff", "failed_ttl", "result_ttl"];

/**
 * Return a policy in the API's form. The settings of a collection have durations in milliseconds, and the route of a
 * queue has them as strings.
 * @param {JobPolicy} policy @param {boolean} milliseconds
 */
export function policyBody(policy, milliseconds) {
  /** @type {Record<string, number | string>} */
  const body = {};
  for (const [name, value] of Object.entries(policy)) {
    const field = policyFields[name];
    if (!field) throw invalid(name, `a policy has no field ${name}; use ${Object.keys(policyFields).join(", ")}`);
    if (value === undefined) continue;
    if (!policyDurations.includes(field)) body[field] = value;
    else if (milliseconds) body[field + "_ms"] = wholeMilliseconds(value);
    else body[field] = durationText(value);
  }
  return body;
}

/** Parse a policy in either form. @param {Record<string, any>} body @returns {JobPolicy} */
export function parsePolicy(body) {
  const entries = Object.entries(policyFields).map(([name, field]) => [name, body[field] ?? body[field + "_ms"]]);
  const given = entries.filter(([, value]) => value !== undefined);
  return Object.fromEntries(given.map(([name, v]) => [name, typeof v === "string" ? parseDuration(v) : v]));
}

/** @param {CollectionConfig} config */
export function configBody({ policy, keepBytes, keepFor, ...rest }) {
  return { ...rest, policy: policy && policyBody(policy, true), keep_bytes: keepBytes, keep_for_ms: keepFor };
}

/** @param {any} body @returns {CollectionInfo} */
export function parseCollection({ policy, keep_bytes: keepBytes, keep_for_ms: keepFor, ...rest }) {
  const converted = Object.entries({ policy: policy && parsePolicy(policy), keepBytes, keepFor });
  return { ...rest, ...Object.fromEntries(converted.filter(([, value]) => value !== undefined)) };
}
