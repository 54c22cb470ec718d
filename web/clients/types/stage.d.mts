import type { Claim } from "./leases.mjs";
import type { LogItem } from "./log.mjs";
import type { Step } from "./steps.mjs";
export type Batch<T = any> = LogItem<T>[] & {
    step: Step;
};
export type BatchHandler<T = any> = (items: Batch<T>, context: {
    signal: AbortSignal;
}) => unknown;
export type StageOptions = {
    /**
     * the maximum number of items in a batch, 1,000 by default
     */
    batchSize?: number;
    /**
     * 30 s by default. If this program crashes, a standby takes over after that time.
     */
    lease?: number;
    /**
     * stops the stage
     */
    signal?: AbortSignal;
};
/** @import { Claim } from "./leases.mjs" */
/** @import { LogItem } from "./log.mjs" */
/** @import { Step, StepUses } from "./steps.mjs" */
/**
 * @template [T=any]
 * @typedef {LogItem<T>[] & {step: Step}} Batch The items for one call of a handler. The write of a step covers all of them.
 */
/**
 * @template [T=any]
 * @typedef {(items: Batch<T>, context: {signal: AbortSignal}) => unknown} BatchHandler signal is aborted when the
 *   stage is stopped, and when another reader may hold the cursor.
 */
/**
 * @typedef {object} StageOptions
 * @property {number} [batchSize] the maximum number of items in a batch, 1,000 by default
 * @property {number} [lease] 30 s by default. If this program crashes, a standby takes over after that time.
 * @property {AbortSignal} [signal] stops the stage
 */
/** Report whether a request has failed only because a server or a collection was unavailable. @param {unknown} e */
export declare const isStageOutage: (e: unknown) => boolean;
/**
 * Process batches under one lease. Return when the signal is aborted or the cursor is lost.
 * @param {Claim} claim @param {{from: string, pinned?: {first: number, last: number}[]}} grant from is the position after
 *   the latest commit, and pinned holds the batches whose steps may have outcomes
 * @param {(from: string, signal: AbortSignal, limit?: number) => Promise<LogItem[]>} nextBatch
 * @param {BatchHandler} handler @param {AbortSignal} [stop]
 */
export declare function runBatches(claim: Claim, { from, pinned }: {
    from: string;
    pinned?: {
        first: number;
        last: number;
    }[];
}, nextBatch: (from: string, signal: AbortSignal, limit?: number) => Promise<LogItem[]>, handler: BatchHandler, stop?: AbortSignal): Promise<void>;
