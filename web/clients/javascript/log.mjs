// The durable log, with its cursors and worker groups.

import { appendShared } from "./appends.mjs";
import { parsePolicy, policyBody } from "./config.mjs";
import { encoded, identifier, quoted, wholeMilliseconds } from "./encoding.mjs";
import { invalid, isConflict, LogFullError, MosaikError, TrimmedError, rejectUnknownOptions } from "./errors.mjs";
import { resumableEvents } from "./events.mjs";
import { Existence } from "./existence.mjs";
import { runJobs } from "./jobpool.mjs";
import { traceHeaders } from "./jobspec.mjs";
import { withLease } from "./leases.mjs";
import { checkCallable } from "./pool.mjs";
import { interruptible, onAbort, signalOf, unlessAborted } from "./signals.mjs";
import { isStageOutage, runBatches } from "./stage.mjs";
import { Backoff, sleep } from "./timing.mjs";
import { StepTransport, PoolTransport, Transport } from "./transport.mjs";
/** @import { Loss } from "./batches.mjs" */
/** @import { JobPolicy } from "./config.mjs" */
/** @import { JobHandler, JobPoolOptions, Trace } from "./jobs.mjs" */
/** @import { Claim, LockOptions } from "./leases.mjs" */
/** @import { APIRequest } from "./request.mjs" */
/** @import { CallOptions, ExtraOptions } from "./signals.mjs" */
/** @import { BatchHandler, StageOptions } from "./stage.mjs" */
/** @import { StepUses } from "./steps.mjs" */
/** @import { StepQuery } from "./transport.mjs" */

/**
 * @typedef {number | string | Date} Position "oldest", "next", an offset, a time, or the resume field of an item.
 *
 * @typedef {{first: number, last: number, duplicate?: boolean}} Span The offsets of an append. Offsets start at 1.
 *   duplicate reports that an earlier append with the same sequence number or for the same item was applied instead.
 */

/**
 * @template [T=any]
 * @typedef {object} LogItem
 * @property {number} offset
 * @property {T} value
 * @property {string} time of the append, in RFC 3339 format
 * @property {string} resume the position just after this item; unlike an offset, it detects a changed history
 * @property {Trace} [trace] the trace context of the append
 * @property {string} [error] why the server cannot render the value as JSON; value is then undefined
 */

/**
 * @typedef {object} AppendOptions The log accepts each sequence number of a source once, in any order, so a producer
 *   can repeat an append after a crash. A repetition of the highest number returns the original offsets, and a
 *   repetition of a lower number returns 0 for both.
 * @property {string} [source]
 * @property {number | bigint} [sequence]
 * @property {number | bigint} [previous] the number of the source's previous append. If the log does not have it, as
 *   after a restore, the append fails with the code "aborted".
 * @property {Trace} [trace]
 * @property {AbortSignal} [signal] see CallOptions
 *
 * @typedef {object} LogReadOptions
 * @property {boolean} [skipTrimmed] If the retention policy has removed unread items, log a warning and continue with the
 *   oldest item. By default, the reader throws a TrimmedError.
 * @property {AbortSignal} [signal] stops the reader
 */

/**
 * @template [T=any]
 * @typedef {object} HeldCursor
 * @property {(options?: LogReadOptions) => AsyncGenerator<LogItem<T>, void, void>} tail yields the items after the
 *   latest commit. It yields nothing while the lease cannot be renewed, and throws if the cursor is lost.
 * @property {(item: LogItem, options?: ExtraOptions) => Promise<void>} commit records that this item and all earlier ones are finished. It waits
 *   during outages.
 * @property {AbortSignal} signal aborted when another reader may hold the cursor. A signal cannot be reset, so if the
 *   program has read this property, tail throws after an outage that outlasts the lease.
 */

// A cursor that has caught up waits this long on its connection, and then with a tail, whose heartbeats reveal a frozen server.
const itemWait = 2000;

/**
 * Create a Log from within the class. esbuild would rename the class to _Log if it referred to itself.
 * @param {Transport} transport @param {string} name @returns {Log}
 */
const newLog = (transport, name) => new Log(transport, name);

/**
 * A durable, append-only log.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; see Queue
 */
export class Log {
  #transport;
  #path;

  /** @param {Transport} transport @param {string} name */
  constructor(transport, name) {
    this.name = name;
    this.#transport = transport;
    this.#path = "logs/" + quoted(name);
  }

  /**
   * Return a copy whose write is a step.
   * @param {StepQuery} query @param {StepUses} steps @returns {Log<T>}
   */
  _forStep(query, steps) {
    return newLog(new StepTransport(this.#transport.cluster, query, steps), this.name);
  }

  /** Append an item. @param {T} value @param {AppendOptions} [options] */
  append(value, options) {
    return this.appendBatch([value], options);
  }

  /**
   * Append items atomically, up to about 4 MiB. A full log throws a LogFullError.
   * @param {T[]} values @param {AppendOptions} [options] @returns {Promise<Span>}
   */
  appendBatch(values, options) {
    return this.#append(values, {}, options);
  }

  /**
   * Append items like appendBatch if the first one gets the offset next, and return undefined otherwise. Such a call does
   * not use up its sequence number.
   * @param {number | bigint} next @param {T[]} values @param {AppendOptions} [options] @returns {Promise<Span | undefined>}
   */
  async appendIf(next, values, options) {
    try {
      return await this.#append(values, { if_next: offsetText("if_next", next) }, options);
    } catch (e) {
      if (!isConflict(e)) throw e;
      return undefined;
    }
  }

  /** @param {any[]} values @param {Record<string, string>} condition @param {AppendOptions} [options] @returns {Promise<Span>} */
  async #append(values, condition, { source, sequence, previous, trace, signal, ...unknown } = {}) {
    rejectUnknownOptions("append", unknown);
    if (!Array.isArray(values)) throw invalid("values", "values must be an array of items");
    const transport = this.#transport;
    const [method, path, headers] = ["POST", this.#path + "/batch", traceHeaders(trace)];
    const own = identifier("sequence", sequence ?? "").toString();
    const earlier = identifier("previous", previous || "").toString();
    const hasIdentity = transport.isStep || source || own || earlier;
    try {
      if (!hasIdentity && !condition.if_next) {
        const json = encoded([...values]);
        return await appendShared(transport, { method, path, headers, signal, json }, values.length);
      }
      const query = { ...condition, source, sequence: own, previous: earlier };
      const delivery = source ? "repeatable" : "replicated";
      return await transport.ask({ method, path, headers, signal, query, body: values, delivery });
    } catch (e) {
      throw e instanceof MosaikError && e._body.log_full ? new LogFullError(e) : e;
    }
  }

  /**
   * Return the highest sequence number that the log has accepted from a source, or undefined.
   * @param {string} source @param {ExtraOptions} [options] @returns {Promise<number | bigint | undefined>}
   */
  async sequence(source, options) {
    const { sequence } = await this.#transport.ask({
      method: "GET",
      path: this.#path + "/sequence",
      query: { source },
      signal: signalOf("sequence", options),
    });
    return sequence ?? undefined;
  }

  /**
   * Yield the items from start up to, but not including, end.
   * @param {LogReadOptions & {start?: Position, end?: Position}} [options] @returns {AsyncGenerator<LogItem<T>, void, void>}
   */
  async *read({ start = "oldest", end = "next", skipTrimmed = false, signal, ...unknown } = {}) {
    rejectUnknownOptions("read", unknown);
    const query = { from: positionText(start), to: positionText(end) };
    for (let more = true; more && !signal?.aborted;) {
      let page;
      try {
        page = await this.#transport.ask({ method: "GET", path: this.#path + "/items", query, signal });
      } catch (e) {
        if (signal?.aborted) return;
        if (!(e instanceof MosaikError) || e.status !== 410) throw e;
        this.#trimmed(e._body, skipTrimmed);
        page = { items: [], next: String(e._body.oldest), more };
      }
      yield* page.items;
      ({ next: query.from, more } = page);
    }
  }

  /**
   * Yield the items from start on, and wait for new ones. After a lost connection, resume at any server.
   * @param {LogReadOptions & {start?: Position}} [options] @returns {AsyncGenerator<LogItem<T>, void, void>}
   */
  tail(options) {
    return interruptible(options?.signal, (signal) => this.#tail({ ...options, signal }));
  }

  /** @param {LogReadOptions & {start?: Position}} options @returns {AsyncGenerator<LogItem<T>, void, void>} */
  async *#tail({ start = "oldest", skipTrimmed = false, signal, ...unknown }) {
    rejectUnknownOptions("tail", unknown);
    const events = resumableEvents(this.#transport, this.#path + "/tail", { from: positionText(start) }, signal);
    for await (const { kind, ...event } of events) {
      if (signal?.aborted) return;
      if (kind === "item") yield event;
      else if (kind === "trimmed") this.#trimmed(event, skipTrimmed);
      else if (kind === "error" && event.error.history_changed) throw new MosaikError(409, event.error);
    }
  }

  /**
   * Wait for the items at a position, and return up to limit of them. Throw when the signal is aborted.
   * @param {string} from @param {number} limit @param {AbortSignal} signal @returns {Promise<LogItem[]>}
   */
  async _nextBatch(from, limit, signal) {
    for (let backoff = new Backoff(), wait = 0; ;) {
      signal.throwIfAborted();
      /** @type {LogItem[]} */
      let items;
      try {
        const query = { from, limit: String(limit), wait };
        const path = this.#path + "/items";
        const waiting = wait ? { wait, timeout: wait + this.#transport.timeout, extensible: true } : {};
        ({ items } = await this.#transport.ask({ method: "GET", path, query, signal, lane: "none", ...waiting }));
      } catch (e) {
        if (e instanceof MosaikError && e.status === 410) this.#trimmed(e._body, false);
        if (!isStageOutage(e)) throw e;
        await sleep(backoff.delay(/** @type {Error} */ (e).message), signal);
        continue;
      }
      const unreadable = items.findIndex((item) => item.error);
      if (unreadable === 0) throw new MosaikError(0, { code: "failed_precondition", message: items[0].error });
      if (items.length) return unreadable < 0 ? items : items.slice(0, unreadable);
      wait = wait ? 0 : itemWait;
      if (!wait) for await (const _ of this.tail({ start: from, signal })) break;
    }
  }

  /** @param {Record<string, any>} loss @param {boolean} skip */
  #trimmed({ lost, oldest }, skip) {
    const message = `the log ${this.name} has removed ${lost} unread items, and now starts at offset ${oldest}`;
    if (!skip) throw new TrimmedError(message, lost, oldest);
    console.warn(message);
  }

  /**
   * Return the log's offsets (oldest and next), size and retention, and the progress of its cursors and worker groups.
   * @param {ExtraOptions} [options]
   */
  async info(options) {
    return this.#transport.ask({ method: "GET", path: this.#path, signal: signalOf("info", options) });
  }

  /**
   * Change the given settings. 0 removes a limit.
   *
   * With keepUnread, the limits remove only the items that all cursors and worker groups have processed, and an append to a
   * full log throws a LogFullError. With initial, only the settings that were never set are changed.
   *
   * @param {CallOptions & {keepBytes?: number, keepFor?: number, keepUnread?: boolean, initial?: boolean}} retention
   * @param {ExtraOptions} [options]
   */
  async setRetention({ keepBytes, keepFor, keepUnread, initial, signal, ...unknown }, options) {
    for (const name of Object.keys(unknown)) throw invalid(name, `the retention has no setting ${name}`);
    await this.#transport.ask({
      method: "PATCH",
      path: this.#path + "/retention",
      query: { initial: initial ? "true" : undefined },
      body: { keep_bytes: keepBytes, keep_for_ms: keepFor && wholeMilliseconds(keepFor), keep_unread: keepUnread },
      signal: signal ?? signalOf("setRetention", options),
    });
  }

  /**
   * Permanently remove the items before a position, including unread items.
   * @param {Position} before @param {ExtraOptions} [options]
   */
  async trim(before, options) {
    await this.#transport.ask({
      method: "POST",
      path: this.#path + "/trim",
      query: { before: positionText(before) },
      signal: signalOf("trim", options),
    });
  }

  /**
   * Return a cursor: a position that the log stores for one reader at a time. lease is the default for its methods run and
   * hold, and wait is the default for hold.
   * @param {string} name @param {{lease?: number, wait?: number}} [options] @returns {Cursor<T>}
   */
  cursor(name, { lease, wait, ...unknown } = {}) {
    rejectUnknownOptions("cursor", unknown);
    return new Cursor(this.#transport, `${this.#path}/cursors`, name, this, { lease, wait });
  }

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
  workers(name, { orderBy, start = "", stopAtDeadLetter, skipTrimmed = false, ...unknown } = {}) {
    rejectUnknownOptions("workers", unknown);
    const query = {
      order_by: orderBy,
      stop_at_dead_letter: stopAtDeadLetter ? "true" : undefined,
      start: positionText(start),
    };
    return new Workers(this.#transport, `${this.#path}/workers`, name, query, (loss) =>
      this.#trimmed(loss, skipTrimmed),
    );
  }
}

/** The methods that cursors and worker groups share. */
class Consumer {
  /** @param {Transport} transport @param {string} parent @param {string} name */
  constructor(transport, parent, name) {
    this.name = name;
    /** @protected */
    this._transport = transport;
    /** @protected */
    this._path = `${parent}/${quoted(name)}`;
  }

  /** @protected @param {string} method @param {string} path @param {Partial<APIRequest>} [request] */
  _ask(method, path, request) {
    return this._transport.ask({ ...request, method, path: this._path + path });
  }

  /**
   * Return the progress, including the offset of the oldest unfinished item and the lag.
   * @param {ExtraOptions} [options]
   */
  async info(options) {
    return this._ask("GET", "", { signal: signalOf("info", options) });
  }

  /**
   * Continue at a position. A reader loses its lease. Only a worker group returns a result.
   * @param {Position} to @param {ExtraOptions} [options] @returns {Promise<object | void>}
   */
  async seek(to, options) {
    await this._ask("POST", "/seek", { query: { to: positionText(to) }, signal: signalOf("seek", options) });
  }

  /**
   * Delete the stored progress, and return whether there was any. Running calls of runPool and run throw a MosaikError with
   * the code "not_found". A later call creates the consumer.
   * @param {ExtraOptions} [options] @returns {Promise<boolean>}
   */
  async delete(options) {
    return (await this._ask("DELETE", "", { signal: signalOf("delete", options) })).ok;
  }
}

/**
 * A position that the log stores for one reader at a time.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; see Queue
 */
export class Cursor extends Consumer {
  #log;
  #defaults;

  /** @param {Transport} transport @param {string} parent @param {string} name @param {Log} log @param {LockOptions} [defaults] */
  constructor(transport, parent, name, log, defaults = {}) {
    super(transport, parent, name);
    this.#defaults = defaults;
    this.#log = log;
  }

  /**
   * Wait for the cursor, call run while holding it, and return run's result, as Network.lock does. The next reader repeats
   * the items that were not committed.
   * @template R
   * @param {(cursor: HeldCursor<T>) => Promise<R> | R} run @param {LockOptions} [options]
   */
  hold(run, options) {
    const { lease = this.#defaults.lease, wait = this.#defaults.wait, signal, ...unknown } = options ?? {};
    rejectUnknownOptions("hold", unknown);
    const transport = new Transport(this._transport.cluster);
    transport.existence = new Existence();
    return withLease(transport, "cursor " + this.name, this._path, {}, { lease, wait, signal }, (claim, { from }) =>
      run(heldCursor(this.#log, this.name, claim, from)),
    );
  }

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
  async run(handler, { batchSize = 1000, lease = this.#defaults.lease, signal, ...unknown } = {}) {
    rejectUnknownOptions("run", unknown);
    checkCallable(handler);
    if (!Number.isInteger(batchSize) || batchSize < 1)
      throw invalid("batchSize", "batchSize must be a positive integer");
    const transport = new PoolTransport(this._transport.cluster);
    transport.existence = new Existence();
    const { shutdown } = transport;
    const forget = onAbort(signal, () => shutdown.start(Infinity));
    /** @type {Parameters<typeof runBatches>[2]} */
    const nextBatch = (at, stop, limit = batchSize) => this.#log._nextBatch(at, limit, stop);
    /** @type {BatchHandler<T>} */
    const tracked = (items, context) => shutdown.track(() => handler(items, context));
    try {
      while (!signal?.aborted) {
        let finished = false; // A lease that is lost or not released is then no error.
        await withLease(transport, "cursor " + this.name, this._path, {}, { lease, signal }, async (claim, grant) => {
          await runBatches(claim, grant, nextBatch, tracked, signal);
          finished = true;
        }).catch((e) => {
          if (!finished && !signal?.aborted) throw e;
        });
      }
    } finally {
      forget();
    }
  }
}

/**
 * @param {Log} log @param {string} name @param {Claim} claim @param {string} committed the position after the latest commit
 * @returns {HeldCursor}
 */
function heldCursor(log, name, claim, committed) {
  /** @type {AbortSignal | undefined} the signal that the program has */
  let exposed;

  /** Wait until the lease is valid, and throw if the cursor is lost. */
  async function confirm() {
    try {
      exposed?.throwIfAborted();
      await claim.regain();
      exposed?.throwIfAborted();
    } catch (e) {
      const message = `the cursor ${name} was lost: another reader may hold it`;
      throw new MosaikError(0, { code: "aborted", message }, e);
    }
  }

  /** @param {boolean | undefined} skipTrimmed @param {AbortSignal} stop */
  async function* heldItems(skipTrimmed, stop) {
    for (let start = committed; !stop.aborted;) {
      let forget = () => {};
      try {
        await unlessAborted(confirm(), stop); // It can replace claim.signal.
        const items = log.tail({ start, skipTrimmed, signal: claim.signal });
        forget = onAbort(stop, () => void items.return());
        for await (const item of items) {
          await unlessAborted(confirm(), stop);
          start = item.resume;
          yield item;
        }
      } catch (e) {
        if (!stop.aborted) throw e; // A signal ends the loop, as in Log.tail.
      } finally {
        forget();
      }
    }
  }

  return {
    get signal() {
      return (exposed ??= claim.signal);
    },
    tail({ skipTrimmed, signal, ...unknown } = {}) {
      rejectUnknownOptions("tail", unknown);
      return interruptible(signal, (stop) => heldItems(skipTrimmed, stop));
    },
    async commit({ offset, resume }, options) {
      const signal = signalOf("commit", options);
      await claim.askThroughOutages("commit", { offset: String(offset) }, signal);
      committed = resume;
      await unlessAborted(confirm(), signal).catch(() => {}); // The commit was applied. tail and hold report a loss.
    },
  };
}

/**
 * A worker group, which processes the items of a log as jobs. The key of a job is the offset of its item.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; see Queue
 */
export class Workers extends Consumer {
  #query;
  #reportLoss;

  /**
   * @param {Transport} transport @param {string} parent @param {string} name @param {Record<string, any>} query
   * @param {(loss: Loss) => void} reportLoss
   */
  constructor(transport, parent, name, query, reportLoss) {
    super(transport, parent, name);
    this.#reportLoss = reportLoss;
    this.#query = query;
  }

  /**
   * Continue at a position, and return the numbers of skipped and repeated items. A forward move repeats no item, and a
   * move back repeats all items from the position on.
   * @override @param {Position} to @param {ExtraOptions} [options]
   * @returns {Promise<{skipped: number, repeated: number}>}
   */
  async seek(to, options) {
    const { skipped, repeated } = await this._ask("POST", "/seek", {
      query: { ...this.#query, start: undefined, to: positionText(to) },
      signal: signalOf("seek", options),
    });
    return { skipped, repeated };
  }

  /** Process the items. See Queue.runPool. @param {JobHandler<T>} handler @param {JobPoolOptions} [options] */
  runPool(handler, options = {}) {
    return runJobs(this._transport, this._path, this.#query, handler, options, this.#reportLoss);
  }

  /**
   * Yield the dead letters, with offset, value, attempts, last_error, failed_at and any traceback.
   * @param {ExtraOptions} [options] @returns {AsyncGenerator<any, void, void>}
   */
  async *failed(options) {
    let after;
    do {
      /** @type {{items: any[], next?: string}} */
      const page = await this._ask("GET", "/jobs/failed", { query: { after }, signal: signalOf("failed", options) });
      yield* page.items;
      after = page.next;
    } while (after !== undefined);
  }

  /** Make a dead letter ready, and return whether it existed. @param {number} offset @param {ExtraOptions} [options] */
  async retry(offset, options) {
    const query = { offset: offsetText("offset", offset) };
    return (await this._ask("POST", "/jobs/failed/retry", { query, signal: signalOf("retry", options) })).value > 0;
  }

  /** Make all dead letters ready, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
  async retryFailed(options) {
    return (await this._ask("POST", "/jobs/failed/retry", { signal: signalOf("retryFailed", options) })).value;
  }

  /** Remove all dead letters, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
  async purgeFailed(options) {
    return (await this._ask("POST", "/jobs/failed/purge", { signal: signalOf("purgeFailed", options) })).value;
  }

  /** Return the retry policy. @param {ExtraOptions} [options] */
  async policy(options) {
    return parsePolicy(await this._ask("GET", "/jobs/policy", { signal: signalOf("policy", options) }));
  }

  /**
   * Replace the retry policy, which applies to all workers of the group.
   * @param {JobPolicy} policy @param {ExtraOptions} [options]
   */
  async setPolicy(policy, options) {
    await this._ask("PUT", "/jobs/policy", {
      query: this.#query,
      body: policyBody(policy, false),
      signal: signalOf("setPolicy", options),
    });
  }
}

/**
 * Return an offset as a parameter. Throw if it is empty, because the request would be sent without it.
 * @param {string} field @param {number | bigint} offset
 */
function offsetText(field, offset) {
  if (String(offset) === "") throw invalid(field, "the offset is empty; pass an integer");
  return String(offset);
}

/** @param {Position} position */
const positionText = (position) => (position instanceof Date ? position.toISOString() : String(position));
