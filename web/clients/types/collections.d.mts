import type { Event, FollowOptions } from "./events.mjs";
import type { HeldLock, LockOptions } from "./leases.mjs";
import type { APIRequest } from "./request.mjs";
import type { CallOptions, ExtraOptions } from "./signals.mjs";
import type { StepUses } from "./steps.mjs";
import type { StepQuery, Transport } from "./transport.mjs";
export type Outcome = {
    value: any;
    ok: boolean;
    version: number | bigint;
    /**
     * an earlier write for the same step was applied instead; see Job.step
     */
    duplicate?: boolean;
};
export type ReadOptions = {
    /**
     * true by default: the read is linearizable and fails without a quorum. If it is false,
     * the read may return stale data. Each page of a listing is a separate read.
     */
    strong?: boolean;
    /**
     * abandons the read, which then throws the signal's reason
     */
    signal?: AbortSignal;
};
export type HeldEntry = HeldLock & {
    update: (value: any, options?: ExtraOptions) => Promise<void>;
};
export type Entries<T = any> = Record<string, T> | Iterable<[any, T]>;
/**
 * The base class of all collections.
 * @template [T=any] the type of the values in events
 */
export declare class Collection<T = any> {
    name: string;
    /** @protected */
    protected _transport: Transport;
    /** @protected */
    protected _path: string;
    /** @param {Transport} transport @param {string} kind @param {string} name */
    constructor(transport: Transport, kind: string, name: string);
    /**
     * Return a copy whose write is a step.
     * @param {StepQuery} query @param {StepUses} steps @returns {this}
     */
    _forStep(query: StepQuery, steps: StepUses): this;
    /** @protected @param {ReadOptions & Record<string, any>} [query] @param {string} [path] */
    protected _read({ strong, signal, ...query }?: ReadOptions & Record<string, any>, path?: string): Promise<any>;
    /** @protected @param {string} method @param {string} path @param {Partial<APIRequest>} [request] @returns {Promise<Outcome>} */
    protected _write(method: string, path: string, request?: Partial<APIRequest>): Promise<Outcome>;
    /** @protected @param {string} part @param {ReadOptions & Record<string, any>} query @returns {AsyncGenerator<any, void, void>} */
    protected _pages(part: string, { strong, signal, ...query }: ReadOptions & Record<string, any>): AsyncGenerator<any, void, void>;
    /** Remove all elements. The result's value is the number removed. @param {ExtraOptions} [options] */
    clear(options?: ExtraOptions): Promise<Outcome>;
    /**
     * Yield the current contents and then each change. See Network.follow.
     * @param {FollowOptions} [options] @returns {AsyncGenerator<Event<T>, void, void>}
     */
    follow(options?: FollowOptions): AsyncGenerator<Event<T>, void, void>;
}
/**
 * A replicated map. A key is a string, or the JSON form of the map's Go key type.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; see Queue
 * @extends {Collection<T>}
 */
export declare class MosaikMap<T extends Bound[0] = any, Bound extends [any] = [any]> extends Collection<T> {
    /**
     * Return the value of a key, or undefined.
     * @param {any} key @param {ReadOptions} [options] @returns {Promise<T | undefined>}
     */
    get(key: any, { strong, signal, ...unknown }?: ReadOptions): Promise<T | undefined>;
    /**
     * Return the values of several keys at one point in time, in the same order, with undefined for a missing key. The keys
     * must fit into a URL, and the entries into 4 MiB.
     * @param {Iterable<any>} keys @param {ReadOptions} [options] @returns {Promise<(T | undefined)[]>}
     */
    getMany(keys: Iterable<any>, { strong, signal, ...unknown }?: ReadOptions): Promise<(T | undefined)[]>;
    /**
     * Set the value of a key. It expires after ttl, unless that is 0.
     * @param {any} key @param {T} value @param {CallOptions & {ttl?: number}} [options]
     */
    put(key: any, value: T, { ttl, signal, ...unknown }?: CallOptions & {
        ttl?: number;
    }): Promise<Outcome>;
    /**
     * Create an entry, call run, remove the entry, and return run's result. The options and errors are the same as for
     * Network.lock, except that wait is 0 by default: if the key exists, the error has the code "aborted".
     *
     * Change the value with held.update. Any other write to the entry ends the lease, and the next renewal aborts
     * held.signal.
     *
     * @template R
     * @param {any} key @param {T} value @param {(held: HeldEntry) => Promise<R> | R} run @param {LockOptions} [options]
     */
    putEphemeral<R>(key: any, value: T, run: (held: HeldEntry) => Promise<R> | R, { wait, lease, signal, ...unknown }?: LockOptions): Promise<R>;
    /**
     * Create an entry with a lease that the program renews, and return the token that identifies the lease.
     *
     * The lease lasts from 100 ms to one hour; count it from the start of the call. The entry is removed 2 s after the
     * lease expires. If the key exists, the error has the code "aborted". Any process can use the token, which is not a
     * fencing token. After an error with the effect "unknown", an entry without an owner can block the key until it is
     * removed.
     *
     * @param {any} key @param {T} value @param {number} lease @param {ExtraOptions} [options] @returns {Promise<string>}
     */
    putLeased(key: any, value: T, lease: number, options?: ExtraOptions): Promise<string>;
    /**
     * Replace the value of an entry from putLeased without extending its lease. See extendLease for errors.
     * @param {string} token @param {T} value @param {ExtraOptions} [options]
     */
    updateLeased(token: string, value: T, options?: ExtraOptions): Promise<void>;
    /**
     * Restart the lease of an entry from putLeased. This causes no event, and works when disks are full.
     *
     * If the lease has ended, or the entry was overwritten or deleted, the error has the code "aborted". Then stop acting
     * as the owner, and call releaseLease to free the key sooner. That call can also throw "aborted", which the program
     * can ignore.
     *
     * @param {string} token @param {number} lease @param {ExtraOptions} [options]
     */
    extendLease(token: string, lease: number, options?: ExtraOptions): Promise<void>;
    /**
     * Remove an entry from putLeased. If the lease has already ended, the error has the code "aborted".
     * @param {string} token @param {ExtraOptions} [options]
     */
    releaseLease(token: string, options?: ExtraOptions): Promise<void>;
    /**
     * Add to a number, and return the sum. ttl applies only to a new entry.
     * @param {any} key @param {number | bigint} [amount] @param {CallOptions & {ttl?: number}} [options]
     */
    add(key: any, amount?: number | bigint, { ttl, signal, ...unknown }?: CallOptions & {
        ttl?: number;
    }): Promise<any>;
    /**
     * Atomically replace a value with change(value), and return the new value. change receives undefined if the key has
     * no value. It is called again if another write interferes. The entry keeps its TTL; use txn to set one.
     *
     * After a conflict, the updates of a key in this process take turns. Each waits at most 1 s for its turn.
     * @param {any} key @param {(value: T | undefined) => T | Promise<T>} change @param {CallOptions} [options]
     * @returns {Promise<T>}
     */
    update(key: any, change: (value: T | undefined) => T | Promise<T>, options?: CallOptions): Promise<T>;
    /**
     * Write and delete several keys atomically, if the keys in expect have those values and none in absent exists. If a
     * condition fails, nothing is written, the result's ok is false, and its value is the key of that condition. ttl
     * applies to the entries in put. add has numbers to add to the values of keys.
     * @param {CallOptions & {expect?: Entries<T>, absent?: any[], add?: Entries, put?: Entries<T>, delete?: any[], ttl?: number}} write
     * @param {ExtraOptions} [options] @returns {Promise<Outcome>}
     */
    txn({ expect, absent, add, put, delete: deleted, ttl, signal, ...unknown }: CallOptions & {
        expect?: Entries<T>;
        absent?: any[];
        add?: Entries;
        put?: Entries<T>;
        delete?: any[];
        ttl?: number;
    }, options?: ExtraOptions): Promise<Outcome>;
    /** Remove a key. The result's ok reports whether it existed. @param {any} key @param {ExtraOptions} [options] */
    delete(key: any, options?: ExtraOptions): Promise<Outcome>;
    /**
     * Atomically remove the keys that start with a non-empty prefix. The result's value is their number.
     * @param {string} prefix @param {ExtraOptions} [options]
     */
    deletePrefix(prefix: string, options?: ExtraOptions): Promise<Outcome>;
    /**
     * Yield [key, value] in key order.
     * @param {ReadOptions & {prefix?: string}} [options] @returns {AsyncGenerator<[any, T], void, void>}
     */
    items({ prefix, strong, signal, ...unknown }?: ReadOptions & {
        prefix?: string;
    }): AsyncGenerator<[any, T], void, void>;
    /**
     * Yield the value of a key and then its changes. See Network.follow.
     * @param {any} key @param {FollowOptions} [options] @returns {AsyncGenerator<Event<T>, void, void>}
     */
    followKey(key: any, options?: FollowOptions): AsyncGenerator<Event<T>, void, void>;
    /**
     * Yield the entries whose keys start with a prefix, and then their changes. See Network.follow.
     * @param {string} prefix @param {FollowOptions} [options] @returns {AsyncGenerator<Event<T>, void, void>}
     */
    followPrefix(prefix: string, options?: FollowOptions): AsyncGenerator<Event<T>, void, void>;
}
/** A replicated set. */
export declare class MosaikSet extends Collection {
    /** Report whether the set contains an element. @param {any} element @param {ReadOptions} [options] */
    has(element: any, { strong, signal, ...unknown }?: ReadOptions): Promise<boolean>;
    /**
     * Add an element with an optional TTL, and return whether it is new.
     * @param {any} element @param {CallOptions & {ttl?: number}} [options]
     */
    add(element: any, { ttl, signal, ...unknown }?: CallOptions & {
        ttl?: number;
    }): Promise<boolean>;
    /** Remove an element and return whether it existed. @param {any} element @param {ExtraOptions} [options] */
    remove(element: any, options?: ExtraOptions): Promise<boolean>;
    /** Yield the elements in order. @param {ReadOptions & {prefix?: string}} [options] */
    items({ prefix, strong, signal, ...unknown }?: ReadOptions & {
        prefix?: string;
    }): AsyncGenerator<any, void, void>;
}
/** A replicated list. Positions start at 0. */
export declare class List extends Collection {
    /** Add an element at the end. @param {any} value @param {ExtraOptions} [options] */
    append(value: any, options?: ExtraOptions): Promise<Outcome>;
    /** Return the element at a position, or undefined. @param {number} position @param {ReadOptions} [options] */
    get(position: number, { strong, signal, ...unknown }?: ReadOptions): Promise<any>;
    /** Replace the element at a position. @param {number} position @param {any} value @param {ExtraOptions} [options] */
    put(position: number, value: any, options?: ExtraOptions): Promise<Outcome>;
    /** Insert an element before a position. @param {number} position @param {any} value @param {ExtraOptions} [options] */
    insert(position: number, value: any, options?: ExtraOptions): Promise<Outcome>;
    /** Remove the element at a position. @param {number} position @param {ExtraOptions} [options] */
    delete(position: number, options?: ExtraOptions): Promise<Outcome>;
    /**
     * Remove the first or last element. ok is false if the list was empty.
     * @param {CallOptions & {last?: boolean}} [options]
     */
    pop({ last, signal, ...unknown }?: CallOptions & {
        last?: boolean;
    }): Promise<Outcome>;
    /** Yield the elements in order. @param {ReadOptions} [options] */
    items({ strong, signal, ...unknown }?: ReadOptions): AsyncGenerator<any, void, void>;
}
/** A single replicated value. */
export declare class Cell extends Collection {
    /** Return the value, or undefined. @param {ReadOptions} [options] */
    get({ strong, signal, ...unknown }?: ReadOptions): Promise<any>;
    /** Set the value. @param {any} value @param {ExtraOptions} [options] */
    put(value: any, options?: ExtraOptions): Promise<Outcome>;
    /** Add to a number, and return the sum. @param {number | bigint} [amount] @param {ExtraOptions} [options] */
    add(amount?: number | bigint, options?: ExtraOptions): Promise<any>;
    /** Remove the value. @param {ExtraOptions} [options] */
    clear(options?: ExtraOptions): Promise<Outcome>;
}
/** A stream of items. */
export declare class Stream {
    #private;
    name: string;
    /** @param {Transport} transport @param {string} name */
    constructor(transport: Transport, name: string);
    /**
     * Publish an item. This waits until the stream has a consumer, and fails with the code "unavailable" and the effect
     * "none" if it has none within the timeout. It does not fail over once the item is sent.
     * @param {any} item @param {ExtraOptions} [options] @returns {Promise<void>}
     */
    send(item: any, options?: ExtraOptions): Promise<void>;
    /** Yield items and gaps as events. See Network.follow. @param {FollowOptions} [options] */
    follow(options?: FollowOptions): AsyncGenerator<Event<any>, void, void>;
    /**
     * Yield the items that are published from now on. A warning is logged when items are lost or the stream has no
     * producer.
     * @param {FollowOptions} [options] @returns {AsyncGenerator<any, void, unknown>}
     */
    items(options?: FollowOptions): AsyncGenerator<any, void, unknown>;
}
