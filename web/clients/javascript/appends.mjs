// Sends the concurrent appends to one log in a shared request.
//
// The appends to an idle log are sent in the next microtask. An append that finds a request in flight opens a batch, which
// is sent at the end of this turn of the event loop. So no append waits for a batch to fill.

import { isTemporary, MosaikError, withUnknownEffect } from "./errors.mjs";
import { WriteKey } from "./keys.mjs";
import { connectionReusable } from "./platform.mjs";
import { onAbort } from "./signals.mjs";
/** @import { APIRequest } from "./request.mjs" */
/** @import { Transport } from "./transport.mjs" */

// These limits keep a batch far below the limit of an append, and its upload short on a slow link.
const maxSharedLength = 64 << 10; // characters
const maxSharedAppend = 8 << 10; // characters; a larger append gains little from sharing

/** The appends that share one request. */
class AppendBatch {
  length = 0;
  isClosed = false;
  /**
   * The callers that are still waiting. json is an array of count items. resolve gets the result of join.
   * @type {Set<{json: string, count: number, resolve: (first: number) => void, reject: (error: unknown) => void}>}
   */
  #appends = new Set();
  #abandoned = new AbortController();

  /**
   * Return the offset of the first item, or 0 if the caller must send its own request.
   * @param {string} json @param {number} count @param {AbortSignal} [signal] @returns {Promise<number>}
   */
  async join(json, count, signal) {
    this.length += json.length;
    let forget = () => {};
    try {
      return await new Promise((resolve, reject) => {
        const append = { json, count, resolve, reject };
        this.#appends.add(append);
        forget = onAbort(signal, () => {
          this.#appends.delete(append);
          if (this.isClosed && this.#appends.size === 0) this.#abandoned.abort();
          reject(this.isClosed ? withUnknownEffect(signal?.reason) : signal?.reason);
        });
      });
    } finally {
      forget();
    }
  }

  /**
   * Close the batch, and send it until it has an outcome or all its callers have left. This never throws, and a repetition is
   * harmless.
   * @param {Transport} transport @param {APIRequest} request of one of the appends
   */
  async send(transport, { method, path, headers }) {
    if (this.isClosed) return;
    this.isClosed = true;
    const appends = [...this.#appends];
    if (appends.length < 2) return appends[0]?.resolve(0);
    try {
      const json = `[${appends.map((append) => append.json.slice(1, -1)).join(",")}]`;
      let first = await firstOffset(transport, { method, path, headers, json, signal: this.#abandoned.signal });
      for (const append of appends) {
        append.resolve(first);
        first += append.count;
      }
    } catch (e) {
      // A server may have rejected the batch because of its size or of another caller's item.
      const maySucceedAlone = e instanceof MosaikError && e.effect === "none" && !isTemporary(e);
      for (const append of appends) {
        if (maySucceedAlone) append.resolve(0);
        else append.reject(e instanceof MosaikError ? copyOfError(e) : e);
      }
    }
  }
}

/**
 * Send the request of a batch, and return its first offset.
 * @param {Transport} transport @param {APIRequest} request @returns {Promise<number>}
 */
async function firstOffset(transport, request) {
  const key = new WriteKey();
  try {
    return (await transport.ask({ ...request, key })).first;
  } catch (e) {
    if (!(e instanceof MosaikError) || e.effect !== "unknown" || isTemporary(e)) throw e;
    // One attempt was rejected, but a server with other limits may have applied one whose response was lost. An empty append
    // with the same key gets the offsets of that attempt, or keeps it from being applied.
    const { first, last } = await transport.ask({ ...request, key, json: "[]" }).catch((unsettled) => {
      throw withUnknownEffect(unsettled);
    });
    if (last >= first) return first;
    e.effect = "none";
    throw e;
  } finally {
    key.release();
  }
}

/** Return an equal error, because a caller may modify the one that it catches. @param {MosaikError} error */
const copyOfError = ({ status, _body, code, message, effect, cause }) =>
  new MosaikError(status, { ..._body, code, message, effect }, cause);

/** @type {WeakMap<Transport, Map<string, {callers: number, latest?: AppendBatch}>>} the appends in progress, by path and trace */
const sharedLogs = new WeakMap();

/**
 * Append the items of a request that has no parameters, and return their offsets.
 * @param {Transport} transport @param {APIRequest & {json: string}} request @param {number} count of its items
 * @returns {Promise<{first: number, last: number}>}
 */
export async function appendShared(transport, request, count) {
  const { path, headers, json, signal } = request;
  if (count === 0 || json.length > maxSharedAppend) return transport.ask(request);
  let logs = sharedLogs.get(transport);
  if (!logs) sharedLogs.set(transport, (logs = new Map()));
  const key = headers && Object.keys(headers).length > 0 ? path + JSON.stringify(headers) : path;
  const log = logs.get(key) ?? { callers: 0 };
  logs.set(key, log);
  try {
    const wasIdle = ++log.callers === 1;
    let batch = log.latest;
    if (!batch || batch.isClosed || batch.length + json.length > maxSharedLength) {
      batch?.send(transport, request);
      const opened = (batch = log.latest = new AppendBatch());
      // In Node.js, connectionReusable is the end of the turn. A browser has no such event, and a timer would delay the batch.
      Promise.resolve(wasIdle || connectionReusable()).then(() => opened.send(transport, request));
    }
    const deadline = performance.now() + transport.timeout;
    const first = await batch.join(json, count, signal);
    if (first) return { first, last: first + count - 1 };
    return await transport.ask({ ...request, timeout: deadline - performance.now(), extensible: true });
  } finally {
    if (--log.callers === 0) logs.delete(key);
    if (!signal?.aborted) log.latest?.send(transport, request); // With the fake timers of a test, a turn never ends.
  }
}
