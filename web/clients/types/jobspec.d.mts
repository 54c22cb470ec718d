import type { Trace } from "./jobs.mjs";
export type JobOptions = {
    key?: any;
    priority?: any;
    delay?: number;
    unique?: boolean;
    uniqueFor?: number;
};
export type JobSpec<T = any> = JobOptions & {
    value: T;
};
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
export declare function jobBody({ value, key, priority, delay, unique, uniqueFor, ...unknown }: JobSpec): {
    value: any;
    key: any;
    priority: any;
    unique: boolean | undefined;
    delay: string;
    unique_for: string;
};
/** @param {Trace} [trace] @returns {Record<string, string>} */
export declare function traceHeaders(trace?: Trace): Record<string, string>;
