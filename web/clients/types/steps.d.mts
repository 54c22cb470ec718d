import { MosaikError } from "./errors.mjs";
import type { APIRequest } from "./request.mjs";
import type { StepQuery } from "./transport.mjs";
export type Step = <T extends {
    _forStep(query: StepQuery, steps: StepUses): T;
}>(target: T, name: string) => T;
export type StepUses = {
    uses?: Map<string, StepUse>;
    /**
     * the handler has returned
     */
    ended?: boolean;
    /**
     * while there are any, a batch must stay whole
     */
    possibleOutcomes?: number;
    /**
     * of the first reuse
     */
    error?: MosaikError;
};
export type StepUse = {
    /**
     * describes the request
     */
    text: string;
    inFlight: number;
    /**
     * a write has received the outcome
     */
    decided?: boolean;
    /**
     * a write may have been applied
     */
    unknown?: boolean;
};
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
export declare function withSteps(steps: StepUses, handler: () => unknown): Promise<unknown>;
/**
 * Send a write, or throw if another write has its step. A collection cannot tell a second write with a step from the first
 * write of a retry, and would drop it.
 * @template T
 * @param {StepUses} steps @param {StepQuery} query @param {string} url @param {APIRequest} request
 * @param {() => Promise<T>} send
 */
export declare function useStep<T>(steps: StepUses, query: StepQuery, url: string, request: APIRequest, send: () => Promise<T>): Promise<T>;
