// Maps, sets, lists, cells and streams.

import { durationText, exactInteger, identifier, keyText, positionPath, quoted } from "./encoding.mjs";
import { invalid, isConflict, isMissing, MosaikError, rejectUnknownOptions } from "./errors.mjs";
import { subscribe } from "./events.mjs";
import { withLease } from "./leases.mjs";
import { awaitPermits, Permit } from "./limits.mjs";
import { interruptible, signalOf } from "./signals.mjs";
import { StepTransport } from "./transport.mjs";
/** @import { Event, FollowOptions } from "./events.mjs" */
/** @import { HeldLock, LockOptions } from "./leases.mjs" */
/** @import { APIRequest } from "./request.mjs" */
/** @import { CallOptions, ExtraOptions } from "./signals.mjs" */
/** @import { StepUses } from "./steps.mjs" */
/** @import { StepQuery, Transport } from "./transport.mjs" */

const maxTurnWait = 1000; // after which an update tries out of turn, because another one's function may be blocked

/**
 * @typedef {object} Outcome The result of a write. docs/reference/collections.md defines value and ok for each write.
 * @property {any} value
 * @property {boolean} ok
 * @property {number | bigint} version
 * @property {boolean} [duplicate] an earlier write for the same step was applied instead; see Job.step
 *
 * @typedef {object} ReadOptions
 * @property {boolean} [strong] true by default: the read is linearizable and fails without a quorum. If it is false,
 *   the read may return stale data. Each page of a listing is a separate read.
 * @property {AbortSignal} [signal] abandons the read, which then throws the signal's reason
 *
 * @typedef {HeldLock & {update: (value: any, options?: ExtraOptions) => Promise<void>}} HeldEntry An ephemeral entry. update replaces its value
 *   and keeps the lease. If the lease has ended, the error has the code "aborted".
 */

/**
 * @template [T=any]
 * @typedef {Record<string, T> | Iterable<[any, T]>} Entries An object, a Map, or an array of [key, value].
 */

const urlTooLong = [414, 431]; // the statuses of nginx and of Go

/**
 * The base class of all collections.
 * @template [T=any] the type of the values in events
 */
export class Collection {
  /** @param {Transport} transport @param {string} kind @param {string} name */
  constructor(transport, kind, name) {
    this.name = name;
    /** @protected */
    this._transport = transport;
    /** @protected */
    this._path = kind + "/" + quoted(name);
  }

  /**
   * Return a copy whose write is a step.
   * @param {StepQuery} query @param {StepUses} steps @returns {this}
   */
  _forStep(query, steps) {
    const _transport = new StepTransport(this._transport.cluster, query, steps);
    return Object.assign(Object.create(Object.getPrototypeOf(this)), this, { _transport });
  }

  /** @protected @param {ReadOptions & Record<string, any>} [query] @param {string} [path] */
  async _read({ strong = true, signal, ...query } = {}, path = "") {
    try {
      return await this._transport.ask({
        method: "GET",
        path: this._path + path,
        query: { ...query, strong: `${strong}` },
        signal,
      });
    } catch (e) {
      if (isMissing(e)) return undefined;
      throw e;
    }
  }

  /** @protected @param {string} method @param {string} path @param {Partial<APIRequest>} [request] @returns {Promise<Outcome>} */
  _write(method, path, request) {
    return this._transport.ask({ ...request, method, path: this._path + path });
  }

  /** @protected @param {string} part @param {ReadOptions & Record<string, any>} query @returns {AsyncGenerator<any, void, void>} */
  async *_pages(part, { strong = true, signal, ...query }) {
    do {
      const request = { method: "GET", path: this._path, query: { ...query, strong: `${strong}` }, signal };
      const page = await this._transport.ask(request);
      yield* page[part];
      query.after = page.cursor ?? page.next;
    } while (query.after !== undefined);
  }

  /** Remove all elements. The result's value is the number removed. @param {ExtraOptions} [options] */
  async clear(options) {
    return this._write("POST", "/clear", { signal: signalOf("clear", options) });
  }

  /**
   * Yield the current contents and then each change. See Network.follow.
   * @param {FollowOptions} [options] @returns {AsyncGenerator<Event<T>, void, void>}
   */
  follow(options) {
    return subscribe(this._transport, [this._path], options);
  }
}

/**
 * A replicated map. A key is a string, or the JSON form of the map's Go key type.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; see Queue
 * @extends {Collection<T>}
 */
export class MosaikMap extends Collection {
  /**
   * Return the value of a key, or undefined.
   * @param {any} key @param {ReadOptions} [options] @returns {Promise<T | undefined>}
   */
  async get(key, { strong, signal, ...unknown } = {}) {
    rejectUnknownOptions("get", unknown);
    return this._read({ key, strong, signal });
  }

  /**
   * Return the values of several keys at one point in time, in the same order, with undefined for a missing key. The keys
   * must fit into a URL, and the entries into 4 MiB.
   * @param {Iterable<any>} keys @param {ReadOptions} [options] @returns {Promise<(T | undefined)[]>}
   */
  async getMany(keys, { strong = true, signal, ...unknown } = {}) {
    rejectUnknownOptions("getMany", unknown);
    if (typeof keys === "string") throw invalid("keys", "keys must be an array of keys, not a string");
    const texts = [...keys].map((key) => keyText(key));
    const query = { keys: JSON.stringify(texts), strong: `${strong}` };
    const page = await this._transport.ask({ method: "GET", path: this._path, query, signal }).catch((e) => {
      throw urlTooLong.includes(e?.status) ? invalid("keys", "the keys do not fit into a URL; read fewer keys") : e;
    });
    const [entries, missing] = [page.entries.values(), new Set(page.missing)];
    return texts.map((_, i) => (missing.has(i) ? undefined : entries.next().value.value));
  }

  /**
   * Set the value of a key. It expires after ttl, unless that is 0.
   * @param {any} key @param {T} value @param {CallOptions & {ttl?: number}} [options]
   */
  async put(key, value, { ttl = 0, signal, ...unknown } = {}) {
    rejectUnknownOptions("put", unknown);
    return this._write("PUT", "", { query: { key, ttl }, body: value, signal });
  }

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
  async putEphemeral(key, value, run, { wait = 0, lease, signal, ...unknown } = {}) {
    rejectUnknownOptions("putEphemeral", unknown);
    if (typeof run !== "function") throw invalid("run", "putEphemeral needs a function to run while the entry exists");
    return withLease(
      this._transport,
      "entry in the map " + this.name,
      this._path,
      { key },
      { wait, lease, signal },
      (claim, { token }) =>
        run({
          token,
          signal: claim.signal,
          update: async (body, options) => {
            await claim.ask("update", { lane: "call", body, signal: signalOf("update", options) });
          },
        }),
      { body: value },
    );
  }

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
  async putLeased(key, value, lease, options) {
    const signal = signalOf("putLeased", options);
    const release = (/** @type {{id: string}} */ { id }) =>
      this._transport.cleanUp({ method: "POST", path: `${this._path}/leases/${quoted(id)}/release` });
    const [path, query] = [this._path + "/ephemeral", { key, lease: checkedLease(lease) }];
    return (await this._transport.claim(path, query, performance.now(), release, signal, { body: value })).grant.id;
  }

  /**
   * Replace the value of an entry from putLeased without extending its lease. See extendLease for errors.
   * @param {string} token @param {T} value @param {ExtraOptions} [options]
   */
  async updateLeased(token, value, options) {
    await this._write("POST", `/leases/${quoted(token)}/update`, {
      body: value,
      signal: signalOf("updateLeased", options),
    });
  }

  /**
   * Restart the lease of an entry from putLeased. This causes no event, and works when disks are full.
   *
   * If the lease has ended, or the entry was overwritten or deleted, the error has the code "aborted". Then stop acting
   * as the owner, and call releaseLease to free the key sooner. That call can also throw "aborted", which the program
   * can ignore.
   *
   * @param {string} token @param {number} lease @param {ExtraOptions} [options]
   */
  async extendLease(token, lease, options) {
    const query = { lease: checkedLease(lease) };
    await this._write("POST", `/leases/${quoted(token)}/extend`, {
      query,
      delivery: "repeatable",
      lane: "renewal",
      signal: signalOf("extendLease", options),
    });
  }

  /**
   * Remove an entry from putLeased. If the lease has already ended, the error has the code "aborted".
   * @param {string} token @param {ExtraOptions} [options]
   */
  async releaseLease(token, options) {
    await this._write("POST", `/leases/${quoted(token)}/release`, {
      lane: "release",
      signal: signalOf("releaseLease", options),
    });
  }

  /**
   * Add to a number, and return the sum. ttl applies only to a new entry.
   * @param {any} key @param {number | bigint} [amount] @param {CallOptions & {ttl?: number}} [options]
   */
  async add(key, amount = 1, { ttl = 0, signal, ...unknown } = {}) {
    rejectUnknownOptions("add", unknown);
    return (await this._write("POST", "/add", { query: { key, ttl }, body: exactInteger(amount), signal })).value;
  }

  /**
   * Atomically replace a value with change(value), and return the new value. change receives undefined if the key has
   * no value. It is called again if another write interferes. The entry keeps its TTL; use txn to set one.
   *
   * After a conflict, the updates of a key in this process take turns. Each waits at most 1 s for its turn.
   * @param {any} key @param {(value: T | undefined) => T | Promise<T>} change @param {CallOptions} [options]
   * @returns {Promise<T>}
   */
  async update(key, change, options) {
    const signal = signalOf("update", options);
    const { limits } = this._transport.cluster;
    const turn = new Permit(limits, `updates of ${this._path} ${keyText(key)}`, 1);
    try {
      // After a conflict, the updates of this process take turns, because only one of them could succeed.
      for (let isContended = limits.inUse.has(turn.name); ; isContended = true) {
        if (isContended && !turn.request()) await awaitPermits([turn], performance.now() + maxTurnWait, signal);
        const applied = await tryUpdate(this._transport, this._path, key, change, signal);
        if (applied) return applied.value;
      }
    } finally {
      turn.release();
    }
  }

  /**
   * Write and delete several keys atomically, if the keys in expect have those values and none in absent exists. If a
   * condition fails, nothing is written, the result's ok is false, and its value is the key of that condition. ttl
   * applies to the entries in put. add has numbers to add to the values of keys.
   * @param {CallOptions & {expect?: Entries<T>, absent?: any[], add?: Entries, put?: Entries<T>, delete?: any[], ttl?: number}} write
   * @param {ExtraOptions} [options] @returns {Promise<Outcome>}
   */
  async txn({ expect = [], absent = [], add, put = [], delete: deleted = [], ttl = 0, signal, ...unknown }, options) {
    for (const name in unknown)
      throw invalid(name, `txn has no option ${name}; use expect, absent, add, put, delete, ttl and signal`);
    const body = {
      if: [...txnEntries("expect", expect), ...absent.map((key) => ({ key: identifier("key", key), absent: true }))],
      add: txnEntries("add", add ?? []).map(({ key, value }) => ({ key, value: exactInteger(value) })),
      put: txnEntries("put", put).map((entry) => ((ttl ?? 0) === 0 ? entry : { ...entry, ttl: durationText(ttl) })),
      delete: deleted.map((key) => identifier("key", key)),
    };
    try {
      return await this._write("POST", "/txn", { body, signal: signal ?? signalOf("txn", options) });
    } catch (e) {
      if (!isConflict(e)) throw e;
      return { value: e._body.key, ok: false, version: 0 };
    }
  }

  /** Remove a key. The result's ok reports whether it existed. @param {any} key @param {ExtraOptions} [options] */
  async delete(key, options) {
    return this._write("DELETE", "", { query: { key }, signal: signalOf("delete", options) });
  }

  /**
   * Atomically remove the keys that start with a non-empty prefix. The result's value is their number.
   * @param {string} prefix @param {ExtraOptions} [options]
   */
  async deletePrefix(prefix, options) {
    return this._write("POST", "/delete-prefix", { query: { prefix }, signal: signalOf("deletePrefix", options) });
  }

  /**
   * Yield [key, value] in key order.
   * @param {ReadOptions & {prefix?: string}} [options] @returns {AsyncGenerator<[any, T], void, void>}
   */
  async *items({ prefix, strong, signal, ...unknown } = {}) {
    rejectUnknownOptions("items", unknown);
    for await (const { key, value } of this._pages("entries", { prefix, strong, signal })) yield [key, value];
  }

  /**
   * Yield the value of a key and then its changes. See Network.follow.
   * @param {any} key @param {FollowOptions} [options] @returns {AsyncGenerator<Event<T>, void, void>}
   */
  followKey(key, options) {
    return subscribe(this._transport, [this._path + "/" + quoted(keyText(key))], options);
  }

  /**
   * Yield the entries whose keys start with a prefix, and then their changes. See Network.follow.
   * @param {string} prefix @param {FollowOptions} [options] @returns {AsyncGenerator<Event<T>, void, void>}
   */
  followPrefix(prefix, options) {
    if (typeof prefix !== "string") throw invalid("prefix", `prefix must be a string, not ${typeof prefix}`);
    return subscribe(this._transport, [this._path + "/prefix/" + quoted(prefix)], options);
  }
}

/** Return the entries of a transaction in the API's form. @param {string} field @param {any} entries */
function txnEntries(field, entries) {
  if (entries instanceof Promise) throw invalid(field, `${field} is a Promise; await it`);
  return (Symbol.iterator in entries ? [...entries] : Object.entries(entries)).map((entry) => {
    if (!Array.isArray(entry) || entry[1] === undefined)
      throw invalid(field, `each entry of ${field} needs a key and a value other than undefined`);
    return { key: identifier("key", entry[0]), value: entry[1] };
  });
}

/** A replicated set. */
export class MosaikSet extends Collection {
  /** Report whether the set contains an element. @param {any} element @param {ReadOptions} [options] */
  async has(element, { strong, signal, ...unknown } = {}) {
    rejectUnknownOptions("has", unknown);
    return (await this._read({ key: element, strong, signal })) === true;
  }

  /**
   * Add an element with an optional TTL, and return whether it is new.
   * @param {any} element @param {CallOptions & {ttl?: number}} [options]
   */
  async add(element, { ttl = 0, signal, ...unknown } = {}) {
    rejectUnknownOptions("add", unknown);
    return (await this._write("PUT", "", { query: { key: element, ttl }, signal })).ok;
  }

  /** Remove an element and return whether it existed. @param {any} element @param {ExtraOptions} [options] */
  async remove(element, options) {
    return (await this._write("DELETE", "", { query: { key: element }, signal: signalOf("remove", options) })).ok;
  }

  /** Yield the elements in order. @param {ReadOptions & {prefix?: string}} [options] */
  items({ prefix, strong, signal, ...unknown } = {}) {
    rejectUnknownOptions("items", unknown);
    return this._pages("elements", { prefix, strong, signal });
  }
}

/** A replicated list. Positions start at 0. */
export class List extends Collection {
  /** Add an element at the end. @param {any} value @param {ExtraOptions} [options] */
  async append(value, options) {
    return this._write("POST", "", { body: value, signal: signalOf("append", options) });
  }

  /** Return the element at a position, or undefined. @param {number} position @param {ReadOptions} [options] */
  async get(position, { strong, signal, ...unknown } = {}) {
    rejectUnknownOptions("get", unknown);
    return this._read({ strong, signal }, positionPath(position));
  }

  /** Replace the element at a position. @param {number} position @param {any} value @param {ExtraOptions} [options] */
  async put(position, value, options) {
    return this._write("PUT", positionPath(position), { body: value, signal: signalOf("put", options) });
  }

  /** Insert an element before a position. @param {number} position @param {any} value @param {ExtraOptions} [options] */
  async insert(position, value, options) {
    return this._write("POST", positionPath(position), { body: value, signal: signalOf("insert", options) });
  }

  /** Remove the element at a position. @param {number} position @param {ExtraOptions} [options] */
  async delete(position, options) {
    return this._write("DELETE", positionPath(position), { signal: signalOf("delete", options) });
  }

  /**
   * Remove the first or last element. ok is false if the list was empty.
   * @param {CallOptions & {last?: boolean}} [options]
   */
  async pop({ last = false, signal, ...unknown } = {}) {
    rejectUnknownOptions("pop", unknown);
    return this._write("POST", "/pop", { query: { last }, signal });
  }

  /** Yield the elements in order. @param {ReadOptions} [options] */
  items({ strong, signal, ...unknown } = {}) {
    rejectUnknownOptions("items", unknown);
    return this._pages("elements", { strong, signal });
  }
}

/** A single replicated value. */
export class Cell extends Collection {
  /** Return the value, or undefined. @param {ReadOptions} [options] */
  async get({ strong, signal, ...unknown } = {}) {
    rejectUnknownOptions("get", unknown);
    return this._read({ strong, signal });
  }

  /** Set the value. @param {any} value @param {ExtraOptions} [options] */
  async put(value, options) {
    return this._write("PUT", "", { body: value, signal: signalOf("put", options) });
  }

  /** Add to a number, and return the sum. @param {number | bigint} [amount] @param {ExtraOptions} [options] */
  async add(amount = 1, options) {
    return (await this._write("POST", "/add", { body: exactInteger(amount), signal: signalOf("add", options) })).value;
  }

  /** Remove the value. @param {ExtraOptions} [options] */
  async clear(options) {
    return this._write("DELETE", "", { signal: signalOf("clear", options) });
  }
}

/** A stream of items. */
export class Stream {
  #transport;
  #path;

  /** @param {Transport} transport @param {string} name */
  constructor(transport, name) {
    this.name = name;
    this.#transport = transport;
    this.#path = "streams/" + quoted(name);
  }

  /**
   * Publish an item. This waits until the stream has a consumer, and fails with the code "unavailable" and the effect
   * "none" if it has none within the timeout. It does not fail over once the item is sent.
   * @param {any} item @param {ExtraOptions} [options] @returns {Promise<void>}
   */
  async send(item, options) {
    const serverTimeout = 10_000; // A consumer may start late.
    await this.#transport.ask({
      method: "POST",
      path: this.#path,
      serverTimeout,
      body: item,
      delivery: "pinned",
      signal: signalOf("send", options),
    });
  }

  /** Yield items and gaps as events. See Network.follow. @param {FollowOptions} [options] */
  follow(options) {
    return subscribe(this.#transport, [this.#path], options);
  }

  /**
   * Yield the items that are published from now on. A warning is logged when items are lost or the stream has no
   * producer.
   * @param {FollowOptions} [options] @returns {AsyncGenerator<any, void, unknown>}
   */
  items(options) {
    return interruptible(options?.signal, (signal) => this.#items({ ...options, signal }));
  }

  /** @param {FollowOptions} options */
  async *#items(options) {
    for await (const { kind, value, lost, why } of this.follow(options)) {
      if (kind === "item") yield value;
      else if (kind === "gap") console.warn(`${lost ?? "some"} items of the stream ${this.name} are missing: ${why}`);
      else if (kind === "offline") console.warn(`waiting for the stream ${this.name}: ${why}`);
    }
  }
}

/** Reject a lease that the server would silently replace with its default or its maximum. @param {number} lease */
function checkedLease(lease) {
  if (lease >= 100 && lease <= 3_600_000) return lease;
  throw invalid("lease", `lease must be from 100 to 3600000 ms, not ${lease}`);
}

/**
 * Make one attempt of MosaikMap.update. Return undefined if another write has interfered.
 * @param {Transport} transport @param {string} path @param {any} key @param {(value: any) => unknown} change
 * @param {AbortSignal} [signal] @returns {Promise<{value: any} | undefined>}
 */
async function tryUpdate(transport, path, key, change, signal) {
  const { isStep } = transport;
  /** Return undefined if the condition fails. @param {any} body @param {Record<string, string>} headers */
  const swap = (body, headers) =>
    transport.ask({ method: "PUT", path, query: { key, update: isStep }, body, headers, signal }).catch((e) => {
      if (!isConflict(e)) throw e;
    });
  let old;
  /** @type {Record<string, string>} */
  let headers = { "If-None-Match": "*" };
  try {
    const current = await transport.send({ method: "GET", path, query: { key, strong: true }, signal });
    old = current.value;
    headers = { "If-Match": current.http.header("etag").replace(/^W\//, "") }; // A compressing proxy makes it weak.
  } catch (e) {
    if (!isMissing(e)) throw e;
  }
  if (headers["If-Match"] === "") {
    const message = "the response has no ETag: the proxy must pass this header on";
    throw new MosaikError(0, { code: "failed_precondition", message });
  }
  let value;
  try {
    value = await change(old);
  } catch (e) {
    // The cause may be the step's own write in an earlier attempt.
    const first = isStep && (await swap(null, { "If-Match": '"none"' }));
    if (first) return first;
    throw e;
  }
  const written = await swap(value, headers);
  return written && (isStep ? written : { value });
}
