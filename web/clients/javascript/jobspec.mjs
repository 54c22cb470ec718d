// The description of a job to enqueue.

import { durationText, exactInteger } from "./encoding.mjs";
import { rejectUnknownOptions } from "./errors.mjs";

/** @import { Trace } from "./jobs.mjs" */

/**
 * @typedef {object} JobOptions The fields mean the same as for Queue.push and Queue.pushUnique.
 * @property {any} [key]
 * @property {any} [priority]
 * @property {number} [delay]
 * @property {boolean} [unique]
 * @property {number} [uniqueFor]
 */

/**
 * @template [T=any]
 * @typedef {JobOptions & {value: T}} JobSpec A job for Job.doneAndEnqueue. Its key is random by default.
 */

/** Return a job in the API's form. @param {JobSpec} job */
export function jobBody({ value, key, priority, delay = 0, unique, uniqueFor = 0, ...unknown }) {
  rejectUnknownOptions("doneAndEnqueue", unknown);
  return {
    value,
    key: exactInteger(key),
    priority: exactInteger(priority),
    unique,
    delay: durationText(Math.max(delay, 0)),
    unique_for: durationText(uniqueFor),
  };
}

/** @param {Trace} [trace] @returns {Record<string, string>} */
export function traceHeaders(trace) {
  if (trace === undefined) return {};
  const names = ["traceparent", "tracestate", "baggage"];
  return Object.fromEntries(Object.entries(trace).filter(([name, value]) => value && names.includes(name)));
}
