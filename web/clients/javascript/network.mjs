// The entry point.

import { Cluster } from "./cluster.mjs";
import { Cell, List, MosaikMap, MosaikSet, Stream } from "./collections.mjs";
import { configBody, parseCollection } from "./config.mjs";
import { quoted } from "./encoding.mjs";
import { rejectUnknownOptions } from "./errors.mjs";
import { streamCall, subscribe } from "./events.mjs";
import { serveFunction } from "./functions.mjs";
import { Queue } from "./jobs.mjs";
import { withLease } from "./leases.mjs";
import { Log } from "./log.mjs";
import { interruptible, signalOf } from "./signals.mjs";
import { Transport } from "./transport.mjs";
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
export function connect(address, options) {
  return new Network(address, options);
}

/** A client for a network. See connect. */
export class Network {
  /** @param {string | string[]} [address] @param {ConnectOptions} [options] */
  constructor(address, options = {}) {
    /** @private */
    this._transport = new Transport(new Cluster(address, options));
  }

  /**
   * Return a map. Like the other handles, it sends no request and does not create the collection.
   * Assign it to a variable of type `MosaikMap<T>` to give its values a type.
   * @param {string} name
   * @returns {MosaikMap}
   */
  map(name) {
    // A type parameter here or on log would break callers' mocks, subclasses, or calls of the form net[kind](name).
    return new MosaikMap(this._transport, "maps", name);
  }

  /** Return a set. @param {string} name */
  set(name) {
    return new MosaikSet(this._transport, "sets", name);
  }

  /** Return a list, which is called a vec in Go. @param {string} name */
  list(name) {
    return new List(this._transport, "lists", name);
  }

  /** Return a cell, which holds a single value. @param {string} name */
  cell(name) {
    return new Cell(this._transport, "cells", name);
  }

  /** Return a write-once cell. The ok of put reports whether that write set the value. @param {string} name */
  once(name) {
    return new Cell(this._transport, "onces", name);
  }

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
  queue(name, options) {
    rejectUnknownOptions("queue", options ?? {});
    return new Queue(this._transport, "queues", name);
  }

  /**
   * Return a durable log. Assign it to a variable of type `Log<T>` to give its items a type.
   * @param {string} name
   * @param {Record<string, never>} [options] must be empty; cursors and worker groups have their own options
   * @returns {Log}
   */
  log(name, options) {
    rejectUnknownOptions("log", options ?? {});
    return new Log(this._transport, name);
  }

  /** Return a stream. @param {string} name */
  stream(name) {
    return new Stream(this._transport, name);
  }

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
  lock(name, run, options) {
    return withLease(this._transport, "lock " + name, "locks/" + quoted(name), {}, options, ({ signal }, { token }) =>
      run({ token, signal }),
    );
  }

  /**
   * Hold the lock for one key of a keyed lock. Different keys are independent. See lock.
   *
   * @template T
   * @param {string} name @param {any} key @param {(held: HeldLock) => Promise<T> | T} run @param {LockOptions} [options]
   */
  keyedLock(name, key, run, options) {
    const path = "keyedlocks/" + quoted(name);
    return withLease(this._transport, "lock " + name, path, { key }, options, ({ signal }, { token }) =>
      run({ token, signal }),
    );
  }

  /**
   * Create a collection of JSON values on all nodes, and wait until it is usable. If it exists with the same settings,
   * this does nothing. If it has other settings, the error has the code "already_exists".
   *
   * @template {string} K keeps the editor's suggestions without requiring a Record over kind to list every kind
   * @param {K | CollectionKind | (string & {})} kind @param {string} name @param {CollectionConfig} [config]
   * @param {ExtraOptions} [options]
   */
  async createCollection(kind, name, config = {}, options) {
    const request = { method: "PUT", path: collectionPath(kind, name), body: configBody(config), wait: 2000 };
    return parseCollection(
      await this._transport.ask({
        ...request,
        delivery: "repeatable",
        heartbeat: true,
        signal: signalOf("createCollection", options),
      }),
    );
  }

  /**
   * Change the given settings of a collection. 0 removes a limit.
   * @template {string} K
   * @param {K | CollectionKind | (string & {})} kind @param {string} name @param {CollectionConfig} config
   * @param {ExtraOptions} [options]
   */
  async configureCollection(kind, name, config, options) {
    const request = { method: "PATCH", path: collectionPath(kind, name), body: configBody(config), wait: 2000 };
    return parseCollection(
      await this._transport.ask({ ...request, delivery: "pinned", signal: signalOf("configureCollection", options) }),
    );
  }

  /**
   * Return the collections that the nodes serve and the token may read.
   * @param {ExtraOptions} [options] @returns {Promise<CollectionInfo[]>}
   */
  async listCollections(options) {
    return (
      await this._transport.ask({ method: "GET", path: "collections", signal: signalOf("listCollections", options) })
    ).collections.map(parseCollection);
  }

  /**
   * Delete a collection and its contents from all nodes, and return whether it existed.
   * @template {string} K
   * @param {K | CollectionKind | (string & {})} kind @param {string} name @param {ExtraOptions} [options] @returns {Promise<boolean>}
   */
  async deleteCollection(kind, name, options) {
    // The request is pinned, because a delayed attempt at another server could delete a later collection.
    return (
      await this._transport.ask({
        method: "DELETE",
        path: collectionPath(kind, name),
        delivery: "pinned",
        wait: 2000,
        signal: signalOf("deleteCollection", options),
      })
    ).ok;
  }

  /**
   * Call a function on a node that serves it, and return its result. The function runs at most once. If the server fails
   * during the call, the error has the effect "unknown".
   *
   * @param {string} name @param {any} [argument] @param {CallOptions & {timeout?: number}} [options]
   */
  async call(name, argument = null, { timeout, signal, ...unknown } = {}) {
    const limit = timeout ?? this._transport.timeout;
    rejectUnknownOptions("call", unknown);
    return this._transport.ask({
      method: "POST",
      path: "functions/" + quoted(name),
      query: { timeout: limit },
      body: argument,
      delivery: "pinned",
      timeout: limit + 5000,
      extensible: timeout === undefined,
      wait: limit,
      callTimeout: limit,
      heartbeat: true,
      signal,
    });
  }

  /**
   * Call a streaming function and yield its items as they arrive.
   * @param {string} name @param {any} [argument] @param {{signal?: AbortSignal}} [options]
   */
  callStream(name, argument = null, { signal, ...unknown } = {}) {
    rejectUnknownOptions("callStream", unknown);
    return interruptible(signal, (stop) => streamCall(this._transport, name, argument, stop));
  }

  /**
   * Serve a function to callers in any language, for up to workers calls at a time (4 by default).
   *
   * If run throws a MosaikError, the caller gets its code and message. Any other exception is logged, and the caller gets
   * the code "unknown". serve waits during outages, and returns when it has drained.
   *
   * @param {string} name @param {ServedFunction} run @param {PoolOptions} [options]
   */
  serve(name, run, options) {
    return serveFunction(this._transport, name, run, { workers: 4, ...options });
  }

  /**
   * Return the status of the network: nodes, groups, streams, functions, problems and events.
   * @param {ExtraOptions} [options]
   */
  async status(options) {
    return this._transport.ask({ method: "GET", path: "status", signal: signalOf("status", options) });
  }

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
  follow(of, options) {
    return subscribe(this._transport, [of].flat(), options);
  }
}

/** @param {string} kind @param {string} name */
const collectionPath = (kind, name) => `collections/${quoted(kind === "list" ? "vec" : kind)}/${quoted(name)}`;
