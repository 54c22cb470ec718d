import { Cell, List, MosaikMap, MosaikSet, Stream } from "./collections.mjs";
import { Queue } from "./jobs.mjs";
import { Log } from "./log.mjs";
import type { ConnectOptions } from "./cluster.mjs";
import type { CollectionConfig, CollectionInfo, CollectionKind } from "./config.mjs";
import type { FollowOptions } from "./events.mjs";
import type { ServedFunction } from "./functions.mjs";
import type { HeldLock, LockOptions } from "./leases.mjs";
import type { CallOptions, ExtraOptions } from "./signals.mjs";
import type { PoolOptions } from "./pool.mjs";
/** @import { ConnectOptions } from "./cluster.mjs" */
/** @import { CollectionConfig, CollectionInfo, CollectionKind } from "./config.mjs" */
/** @import { FollowOptions } from "./events.mjs" */
/** @import { ServedFunction } from "./functions.mjs" */
/** @import { HeldLock, LockOptions } from "./leases.mjs" */
/** @import { CallOptions, ExtraOptions } from "./signals.mjs" */
/** @import { PoolOptions } from "./pool.mjs" */
/**
 * Return a client for a network. No connection is opened until the first request.
 *
 * address is the URL of a server or a proxy, and may include the token. Several URLs are given as an array or separated
 * by commas. The client starts with the first, and stays with the server that responded last. address defaults to the
 * server that this file was loaded from, then to $MOSAIK_WEB_URL, and then to http://127.0.0.1:7070.
 *
 * @param {string | string[]} [address]
 * @param {ConnectOptions} [options]
 */
export declare function connect(address?: string | string[], options?: ConnectOptions): Network;
/** A client for a network. See connect. */
export declare class Network {
    /** @private */
    private _transport;
    /** @param {string | string[]} [address] @param {ConnectOptions} [options] */
    constructor(address?: string | string[], options?: ConnectOptions);
    /**
     * Return a map. Like the other handles, it sends no request and does not create the collection.
     * Assign it to a variable of type `MosaikMap<T>` to give its values a type.
     * @param {string} name
     * @returns {MosaikMap}
     */
    map(name: string): MosaikMap;
    /** Return a set. @param {string} name */
    set(name: string): MosaikSet;
    /** Return a list, which is called a vec in Go. @param {string} name */
    list(name: string): List;
    /** Return a cell, which holds a single value. @param {string} name */
    cell(name: string): Cell;
    /** Return a write-once cell. The ok of put reports whether that write set the value. @param {string} name */
    once(name: string): Cell;
    /**
     * Return a job queue whose values have the type T.
     * @template [T=any]
     * @overload
     * @param {string} name
     * @returns {Queue<T>}
     */
    /**
     * Return a job queue. With this overload, ReturnType yields Queue<any> instead of Queue<unknown>.
     * @overload
     * @param {string} name
     * @returns {Queue}
     */
    /** @param {string} name @param {object} [options] */
    queue<T = any>(name: string): Queue<T>;
    /**
     * Return a job queue whose values have the type T.
     * @template [T=any]
     * @overload
     * @param {string} name
     * @returns {Queue<T>}
     */
    /**
     * Return a job queue. With this overload, ReturnType yields Queue<any> instead of Queue<unknown>.
     * @overload
     * @param {string} name
     * @returns {Queue}
     */
    /** @param {string} name @param {object} [options] */
    queue(name: string): Queue;
    /**
     * Return a durable log. Assign it to a variable of type `Log<T>` to give its items a type.
     * @param {string} name
     * @param {Record<string, never>} [options] must be empty; cursors and worker groups have their own options
     * @returns {Log}
     */
    log(name: string, options?: Record<string, never>): Log;
    /** Return a stream. @param {string} name */
    stream(name: string): Stream;
    /**
     * Acquire a lock, call run while holding it, and return run's result. If the lock does not become free in time, the
     * error has the code "aborted".
     *
     * After run has returned, lock throws a MosaikError if the lock was lost (code "aborted") or could not be released.
     * An exception from run takes precedence.
     *
     * @template T
     * @param {string} name @param {(held: HeldLock) => Promise<T> | T} run @param {LockOptions} [options]
     */
    lock<T>(name: string, run: (held: HeldLock) => Promise<T> | T, options?: LockOptions): Promise<T>;
    /**
     * Hold the lock for one key of a keyed lock. Different keys are independent. See lock.
     *
     * @template T
     * @param {string} name @param {any} key @param {(held: HeldLock) => Promise<T> | T} run @param {LockOptions} [options]
     */
    keyedLock<T>(name: string, key: any, run: (held: HeldLock) => Promise<T> | T, options?: LockOptions): Promise<T>;
    /**
     * Create a collection of JSON values on all nodes, and wait until it is usable. If it exists with the same settings,
     * this does nothing. If it has other settings, the error has the code "already_exists".
     *
     * @template {string} K keeps the editor's suggestions without requiring a Record over kind to list every kind
     * @param {K | CollectionKind | (string & {})} kind @param {string} name @param {CollectionConfig} [config]
     * @param {ExtraOptions} [options]
     */
    createCollection<K extends string>(kind: K | CollectionKind | (string & {}), name: string, config?: CollectionConfig, options?: ExtraOptions): Promise<CollectionInfo>;
    /**
     * Change the given settings of a collection. 0 removes a limit.
     * @template {string} K
     * @param {K | CollectionKind | (string & {})} kind @param {string} name @param {CollectionConfig} config
     * @param {ExtraOptions} [options]
     */
    configureCollection<K extends string>(kind: K | CollectionKind | (string & {}), name: string, config: CollectionConfig, options?: ExtraOptions): Promise<CollectionInfo>;
    /**
     * Return the collections that the nodes serve and the token may read.
     * @param {ExtraOptions} [options] @returns {Promise<CollectionInfo[]>}
     */
    listCollections(options?: ExtraOptions): Promise<CollectionInfo[]>;
    /**
     * Delete a collection and its contents from all nodes, and return whether it existed.
     * @template {string} K
     * @param {K | CollectionKind | (string & {})} kind @param {string} name @param {ExtraOptions} [options] @returns {Promise<boolean>}
     */
    deleteCollection<K extends string>(kind: K | CollectionKind | (string & {}), name: string, options?: ExtraOptions): Promise<boolean>;
    /**
     * Call a function on a node that serves it, and return its result. The function runs at most once. If the server fails
     * during the call, the error has the effect "unknown".
     *
     * @param {string} name @param {any} [argument] @param {CallOptions & {timeout?: number}} [options]
     */
    call(name: string, argument?: any, { timeout, signal, ...unknown }?: CallOptions & {
        timeout?: number;
    }): Promise<any>;
    /**
     * Call a streaming function and yield its items as they arrive.
     * @param {string} name @param {any} [argument] @param {{signal?: AbortSignal}} [options]
     */
    callStream(name: string, argument?: any, { signal, ...unknown }?: {
        signal?: AbortSignal;
    }): AsyncGenerator<any, void, void>;
    /**
     * Serve a function to callers in any language, for up to workers calls at a time (4 by default).
     *
     * If run throws a MosaikError, the caller gets its code and message. Any other exception is logged, and the caller gets
     * the code "unknown". serve waits during outages, and returns when it has drained.
     *
     * @param {string} name @param {ServedFunction} run @param {PoolOptions} [options]
     */
    serve(name: string, run: ServedFunction, options?: PoolOptions): Promise<void>;
    /**
     * Return the status of the network: nodes, groups, streams, functions, problems and events.
     * @param {ExtraOptions} [options]
     */
    status(options?: ExtraOptions): Promise<any>;
    /**
     * Subscribe to paths such as "maps/visits", "maps/visits/home", "streams/prices" or "status" on one connection.
     *
     * Yields the current contents and then each change. Names and keys in the paths must be encoded with
     * encodeURIComponent. After a lost connection, the generator resumes where it stopped, at any server. Only the signal,
     * the generator's method return or a permanent error stops it.
     *
     * Without the option changes, or with availability, each collection yields "offline" if a lost connection is not replaced within 1.5 s, or
     * longer on a slow link. It yields "online" after the missed changes.
     *
     * @param {string | string[]} of @param {FollowOptions} [options]
     */
    follow(of: string | string[], options?: FollowOptions): AsyncGenerator<import("./events.mjs").Event<any>, void, void>;
}
