import { Transport } from "./transport.mjs";
import type { Loss } from "./batches.mjs";
import type { JobPolicy } from "./config.mjs";
import type { JobHandler, JobPoolOptions, Trace } from "./jobs.mjs";
import type { LockOptions } from "./leases.mjs";
import type { APIRequest } from "./request.mjs";
import type { CallOptions, ExtraOptions } from "./signals.mjs";
import type { BatchHandler, StageOptions } from "./stage.mjs";
import type { StepUses } from "./steps.mjs";
import type { StepQuery } from "./transport.mjs";
export type Position = number | string | Date;
export type Span = {
    first: number;
    last: number;
    duplicate?: boolean;
};
export type LogItem<T = any> = {
    offset: number;
    value: T;
    /**
     * of the append, in RFC 3339 format
     */
    time: string;
    /**
     * the position just after this item; unlike an offset, it detects a changed history
     */
    resume: string;
    /**
     * the trace context of the append
     */
    trace?: Trace;
    /**
     * why the server cannot render the value as JSON; value is then undefined
     */
    error?: string;
};
export type AppendOptions = {
    source?: string;
    sequence?: number | bigint;
    /**
     * the number of the source's previous append. If the log does not have it, as
     * after a restore, the append fails with the code "aborted".
     */
    previous?: number | bigint;
    trace?: Trace;
    /**
     * see CallOptions
     */
    signal?: AbortSignal;
};
export type LogReadOptions = {
    /**
     * If the retention policy has removed unread items, log a warning and continue with the
     * oldest item. By default, the reader throws a TrimmedError.
     */
    skipTrimmed?: boolean;
    /**
     * stops the reader
     */
    signal?: AbortSignal;
};
export type HeldCursor<T = any> = {
    /**
     * yields the items after the
     * latest commit. It yields nothing while the lease cannot be renewed, and throws if the cursor is lost.
     */
    tail: (options?: LogReadOptions) => AsyncGenerator<LogItem<T>, void, void>;
    /**
     * records that this item and all earlier ones are finished. It waits
     * during outages.
     */
    commit: (item: LogItem, options?: ExtraOptions) => Promise<void>;
    /**
     * aborted when another reader may hold the cursor. A signal cannot be reset, so if the
     * program has read this property, tail throws after an outage that outlasts the lease.
     */
    signal: AbortSignal;
};
/**
 * A durable, append-only log.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; see Queue
 */
export declare class Log<T extends Bound[0] = any, Bound extends [any] = [any]> {
    #private;
    name: string;
    /** @param {Transport} transport @param {string} name */
    constructor(transport: Transport, name: string);
    /**
     * Return a copy whose write is a step.
     * @param {StepQuery} query @param {StepUses} steps @returns {Log<T>}
     */
    _forStep(query: StepQuery, steps: StepUses): Log<T>;
    /** Append an item. @param {T} value @param {AppendOptions} [options] */
    append(value: T, options?: AppendOptions): Promise<Span>;
    /**
     * Append items atomically, up to about 4 MiB. A full log throws a LogFullError.
     * @param {T[]} values @param {AppendOptions} [options] @returns {Promise<Span>}
     */
    appendBatch(values: T[], options?: AppendOptions): Promise<Span>;
    /**
     * Append items like appendBatch if the first one gets the offset next, and return undefined otherwise. Such a call does
     * not use up its sequence number.
     * @param {number | bigint} next @param {T[]} values @param {AppendOptions} [options] @returns {Promise<Span | undefined>}
     */
    appendIf(next: number | bigint, values: T[], options?: AppendOptions): Promise<Span | undefined>;
    /**
     * Return the highest sequence number that the log has accepted from a source, or undefined.
     * @param {string} source @param {ExtraOptions} [options] @returns {Promise<number | bigint | undefined>}
     */
    sequence(source: string, options?: ExtraOptions): Promise<number | bigint | undefined>;
    /**
     * Yield the items from start up to, but not including, end.
     * @param {LogReadOptions & {start?: Position, end?: Position}} [options] @returns {AsyncGenerator<LogItem<T>, void, void>}
     */
    read({ start, end, skipTrimmed, signal, ...unknown }?: LogReadOptions & {
        start?: Position;
        end?: Position;
    }): AsyncGenerator<LogItem<T>, void, void>;
    /**
     * Yield the items from start on, and wait for new ones. After a lost connection, resume at any server.
     * @param {LogReadOptions & {start?: Position}} [options] @returns {AsyncGenerator<LogItem<T>, void, void>}
     */
    tail(options?: LogReadOptions & {
        start?: Position;
    }): AsyncGenerator<LogItem<T>, void, void>;
    /**
     * Wait for the items at a position, and return up to limit of them. Throw when the signal is aborted.
     * @param {string} from @param {number} limit @param {AbortSignal} signal @returns {Promise<LogItem[]>}
     */
    _nextBatch(from: string, limit: number, signal: AbortSignal): Promise<LogItem[]>;
    /**
     * Return the log's offsets (oldest and next), size and retention, and the progress of its cursors and worker groups.
     * @param {ExtraOptions} [options]
     */
    info(options?: ExtraOptions): Promise<any>;
    /**
     * Change the given settings. 0 removes a limit.
     *
     * With keepUnread, the limits remove only the items that all cursors and worker groups have processed, and an append to a
     * full log throws a LogFullError. With initial, only the settings that were never set are changed.
     *
     * @param {CallOptions & {keepBytes?: number, keepFor?: number, keepUnread?: boolean, initial?: boolean}} retention
     * @param {ExtraOptions} [options]
     */
    setRetention({ keepBytes, keepFor, keepUnread, initial, signal, ...unknown }: CallOptions & {
        keepBytes?: number;
        keepFor?: number;
        keepUnread?: boolean;
        initial?: boolean;
    }, options?: ExtraOptions): Promise<void>;
    /**
     * Permanently remove the items before a position, including unread items.
     * @param {Position} before @param {ExtraOptions} [options]
     */
    trim(before: Position, options?: ExtraOptions): Promise<void>;
    /**
     * Return a cursor: a position that the log stores for one reader at a time. lease is the default for its methods run and
     * hold, and wait is the default for hold.
     * @param {string} name @param {{lease?: number, wait?: number}} [options] @returns {Cursor<T>}
     */
    cursor(name: string, { lease, wait, ...unknown }?: {
        lease?: number;
        wait?: number;
    }): Cursor<T>;
    /**
     * Return a worker group, whose members share the items. The first runPool, seek or setPolicy creates it.
     *
     * Items with the same value in the field orderBy, such as "order.account", are processed one at a time and in order.
     * start is the position of a new group, by default the oldest item. With stopAtDeadLetter, which the group stores, the
     * later items of a key wait until its dead letter is retried or purged.
     *
     * If the group has lost items, one pool drains and throws a TrimmedError, and the next one continues with the oldest item.
     * With skipTrimmed, the pool logs a warning and continues instead.
     *
     * @param {string} name
     * @param {{orderBy?: string, start?: Position, stopAtDeadLetter?: boolean, skipTrimmed?: boolean}} [options]
     * @returns {Workers<T>}
     */
    workers(name: string, { orderBy, start, stopAtDeadLetter, skipTrimmed, ...unknown }?: {
        orderBy?: string;
        start?: Position;
        stopAtDeadLetter?: boolean;
        skipTrimmed?: boolean;
    }): Workers<T>;
}
/** The methods that cursors and worker groups share. */
declare class Consumer {
    name: string;
    /** @protected */
    protected _transport: Transport;
    /** @protected */
    protected _path: string;
    /** @param {Transport} transport @param {string} parent @param {string} name */
    constructor(transport: Transport, parent: string, name: string);
    /** @protected @param {string} method @param {string} path @param {Partial<APIRequest>} [request] */
    protected _ask(method: string, path: string, request?: Partial<APIRequest>): Promise<any>;
    /**
     * Return the progress, including the offset of the oldest unfinished item and the lag.
     * @param {ExtraOptions} [options]
     */
    info(options?: ExtraOptions): Promise<any>;
    /**
     * Continue at a position. A reader loses its lease. Only a worker group returns a result.
     * @param {Position} to @param {ExtraOptions} [options] @returns {Promise<object | void>}
     */
    seek(to: Position, options?: ExtraOptions): Promise<object | void>;
    /**
     * Delete the stored progress, and return whether there was any. Running calls of runPool and run throw a MosaikError with
     * the code "not_found". A later call creates the consumer.
     * @param {ExtraOptions} [options] @returns {Promise<boolean>}
     */
    delete(options?: ExtraOptions): Promise<boolean>;
}
/**
 * A position that the log stores for one reader at a time.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; see Queue
 */
export declare class Cursor<T extends Bound[0] = any, Bound extends [any] = [any]> extends Consumer {
    #private;
    /** @param {Transport} transport @param {string} parent @param {string} name @param {Log} log @param {LockOptions} [defaults] */
    constructor(transport: Transport, parent: string, name: string, log: Log, defaults?: LockOptions);
    /**
     * Wait for the cursor, call run while holding it, and return run's result, as Network.lock does. The next reader repeats
     * the items that were not committed.
     * @template R
     * @param {(cursor: HeldCursor<T>) => Promise<R> | R} run @param {LockOptions} [options]
     */
    hold<R>(run: (cursor: HeldCursor<T>) => Promise<R> | R, options?: LockOptions): Promise<R>;
    /**
     * Wait for the cursor, call handler with batches of items, and commit each batch, until the signal is aborted.
     *
     * Items are processed at least once; batch.step writes their output exactly once. If handler throws a MosaikError because
     * of an outage, a full log or a full disk, the batch is repeated. If the write overlaps an earlier batch or is too large,
     * the batch is split, unless a step may have an outcome for it. Such a batch keeps its bounds for every batchSize. Any
     * other exception ends run without a commit. So does a reused step, even if handler catches its error.
     *
     * run waits during outages, and waits for the cursor again after a takeover or a seek. It throws a TrimmedError for lost
     * items, and a MosaikError for an item without a value; seek beyond them to continue.
     *
     * After the signal is aborted, run waits for handler, and commits the batch if it has succeeded. Without a quorum, run then
     * returns within 3 s, and the batch is delivered again.
     *
     * @param {BatchHandler<T>} handler @param {StageOptions} [options]
     */
    run(handler: BatchHandler<T>, { batchSize, lease, signal, ...unknown }?: StageOptions): Promise<void>;
}
/**
 * A worker group, which processes the items of a log as jobs. The key of a job is the offset of its item.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; see Queue
 */
export declare class Workers<T extends Bound[0] = any, Bound extends [any] = [any]> extends Consumer {
    #private;
    /**
     * @param {Transport} transport @param {string} parent @param {string} name @param {Record<string, any>} query
     * @param {(loss: Loss) => void} reportLoss
     */
    constructor(transport: Transport, parent: string, name: string, query: Record<string, any>, reportLoss: (loss: Loss) => void);
    /**
     * Continue at a position, and return the numbers of skipped and repeated items. A forward move repeats no item, and a
     * move back repeats all items from the position on.
     * @override @param {Position} to @param {ExtraOptions} [options]
     * @returns {Promise<{skipped: number, repeated: number}>}
     */
    seek(to: Position, options?: ExtraOptions): Promise<{
        skipped: number;
        repeated: number;
    }>;
    /** Process the items. See Queue.runPool. @param {JobHandler<T>} handler @param {JobPoolOptions} [options] */
    runPool(handler: JobHandler<T>, options?: JobPoolOptions): Promise<void>;
    /**
     * Yield the dead letters, with offset, value, attempts, last_error, failed_at and any traceback.
     * @param {ExtraOptions} [options] @returns {AsyncGenerator<any, void, void>}
     */
    failed(options?: ExtraOptions): AsyncGenerator<any, void, void>;
    /** Make a dead letter ready, and return whether it existed. @param {number} offset @param {ExtraOptions} [options] */
    retry(offset: number, options?: ExtraOptions): Promise<boolean>;
    /** Make all dead letters ready, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
    retryFailed(options?: ExtraOptions): Promise<number>;
    /** Remove all dead letters, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
    purgeFailed(options?: ExtraOptions): Promise<number>;
    /** Return the retry policy. @param {ExtraOptions} [options] */
    policy(options?: ExtraOptions): Promise<JobPolicy>;
    /**
     * Replace the retry policy, which applies to all workers of the group.
     * @param {JobPolicy} policy @param {ExtraOptions} [options]
     */
    setPolicy(policy: JobPolicy, options?: ExtraOptions): Promise<void>;
}
export {};
