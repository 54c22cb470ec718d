// Event streams: subscriptions that resume at any server, and the responses of streaming functions.

import { decoded, quoted } from "./encoding.mjs";
import { isTemporary, MosaikError, rejectUnknownOptions } from "./errors.mjs";
import { latestEvents } from "./latest.mjs";
import { maxSilence } from "./link.mjs";
import { maxResponseLength, noResponse } from "./responses.mjs";
import { interruptible, onAbort } from "./signals.mjs";
import { Backoff, sleep, watchdog } from "./timing.mjs";
/** @import { APIRequest, APIResponse } from "./request.mjs" */
/** @import { Transport } from "./transport.mjs" */

const maxReconnects = 20; // to reach a certain server through a load balancer
const maxFailover = 1500; // without a connection, after which a subscription is offline, unless the link is slow
const minReconnectTime = 100;
const maxElection = 500; // how long an "offline" from a server is held back, because "online" may follow
const acceptEvents = { Accept: "text/event-stream" };

/**
 * @typedef {"put" | "deleted" | "expired" | "evicted" | "cleared" | "inserted" | "replaced" | "removed" | "item" | "reset"
 *   | "ready" | "gap" | "offline" | "online" | "status" | (string & {})} EventKind Later releases can add kinds.
 */

/**
 * @template [T=any]
 * @typedef {object} Event An event of a subscription.
 * @property {string} of the subscribed path, such as maps/visits
 * @property {unknown extends T ? string : EventKind} kind "put", "deleted", "expired", "evicted" or "cleared"; for lists
 *   "inserted", "replaced" or "removed"; and for streams "item". A "reset" is followed by all current elements and then by
 *   "ready". A "gap" reports lost items and the reason. "offline" and "online" report the availability of the collection or
 *   stream. Without T, its type is string, because existing programs narrow it and use it as the key of a Record.
 * @property {any} [key]
 * @property {T} [new]
 * @property {T} [old]
 * @property {number} [at] position in a list
 * @property {any} [value] an item of a stream, or the status
 * @property {string} [from] the node that sent the item
 * @property {number} [lost] number of items in a gap; undefined if unknown
 * @property {string} [why]
 */

/**
 * @typedef {object} FollowOptions
 * @property {boolean} [changes] skips the current contents
 * @property {boolean} [availability] collections yield "offline" and "online" also with changes, and if no server is
 *   reachable at the start
 * @property {AbortSignal} [signal] stops the subscription, as the method return of the generator does
 */

/**
 * Yield the fields of each server-sent event, and close the connection at the end.
 * @param {APIResponse} response @param {number} silence after which the connection counts as lost
 * @param {AbortSignal} [signal] @param {boolean} [comments] a comment is an event that has a field without a name
 * @returns {AsyncGenerator<Record<string, string>, void, void>}
 */
async function* readEvents({ http, attempt: { controller } }, silence, signal, comments = false) {
  const forget = onAbort(signal, () => controller.abort());
  const decoder = new TextDecoder();
  /** @type {Record<string, string>} */
  let fields = {};
  try {
    for (let rest = ""; ;) {
      const cancel = watchdog(silence, () => controller.abort(new Error(`no heartbeat for ${silence} ms`)));
      const part = await http.read().finally(cancel); // Time spent in the caller does not count as silence.
      if (!part) return;
      const lines = decoder.decode(part, { stream: true }).split("\n");
      lines[0] = rest + lines[0];
      rest = /** @type {string} */ (lines.pop());
      if (rest.length > maxResponseLength) throw new Error(`an event exceeds ${maxResponseLength} characters`);
      for (const line of lines) {
        const colon = line.indexOf(": ");
        if (colon > 0 || (colon === 0 && comments)) fields[line.slice(0, colon)] = line.slice(colon + 2);
        if (line !== "") continue;
        if (fields.data || fields.id || "" in fields) yield fields;
        fields = {};
      }
    }
  } finally {
    forget();
    controller.abort();
  }
}

/**
 * Send a request to the server process of a previous response, or to another one if that is unavailable.
 * @param {Transport} transport @param {APIRequest} request @param {APIResponse} previous
 */
async function reconnect(transport, request, { attempt: { server }, http }) {
  const { servers, link } = transport.cluster;
  request = { ...request, affinity: { server: servers.indexOf(server) }, hedgeAfter: maxSilence };
  let response = await transport.send(request);
  const until = performance.now() + maxSilence + link.allowance();
  for (let i = 0; i < maxReconnects; i++) {
    const misdirected =
      response.attempt.server === server && response.http.header("mosaik-server") !== http.header("mosaik-server");
    if (!misdirected || performance.now() >= until) break;
    response.attempt.controller.abort();
    response = await transport.send(request);
  }
  return response;
}

/**
 * Yield the data of a stream's events, and resume at the next server whenever the connection is lost. A connection to a
 * server that has confirmed its quorum starts with an event of the kind "connected".
 *
 * Only the previous server has the items that a subscriber of a stream misses. So the subscriber returns to a server
 * that has ended the response, which a server does when the token expires.
 * @param {Transport} transport @param {string} path @param {Record<string, any>} query @param {AbortSignal} [signal]
 * @param {Availability} [outages] adds the kinds "unreachable", which reports that a lost connection was not replaced in
 *   time, and "comment", which has the text of a comment
 * @returns {AsyncGenerator<any, void, void>}
 */
export async function* resumableEvents(transport, path, query, signal, outages) {
  const { cluster } = transport;
  /** @type {Record<string, string>} */
  const headers = { ...acceptEvents };
  const request = { method: "GET", path, query, headers, wait: 1000, heartbeat: true, stream: true, signal };
  const hasStreams = [query.of ?? []].flat().some((of) => of.startsWith("streams/"));
  /** Record the ID of an event, and return its data or its comment. @param {Record<string, string>} fields */
  const parse = ({ id, data, "": text }) => {
    if (id) headers["Last-Event-ID"] = id;
    if (data) return decoded(data);
    return text === undefined ? undefined : { of: "", kind: "comment", text }; // A heartbeat may have only an ID.
  };
  /** @type {APIResponse | undefined} */
  let ended;
  for (let backoff = new Backoff(1); !signal?.aborted;) {
    const previous = ended;
    ended = undefined;
    /** @type {APIResponse} */
    let response;
    const reportAt = outages?.reportAt ?? Infinity;
    const timeout = reportAt < Infinity ? Math.max(reportAt - performance.now(), minReconnectTime) : undefined;
    try {
      const limited = { ...request, timeout };
      response = await (previous ? reconnect(transport, limited, previous) : transport.send(limited));
    } catch (e) {
      if (signal?.aborted) return;
      if (!isTemporary(e)) throw e;
      const why = /** @type {Error} */ (e).message;
      const remaining = reportAt - performance.now();
      if (remaining <= 0) yield { kind: "unreachable", why };
      else await sleep(Math.min(backoff.delay(why), remaining), signal);
      continue;
    }
    const { server, controller } = response.attempt;
    const silence = maxSilence + cluster.link.allowance();
    const connected = performance.now();
    let reason = `${server.url} closed the connection`;
    try {
      yield { kind: "connected" };
      const events = readEvents(response, silence, signal, outages !== undefined);
      for await (const fields of events) {
        const event = parse(fields);
        if (hasStreams && event?.slot) yield* latestEvents(event, events, parse, controller, signal);
        else if (event) yield event;
      }
      if (hasStreams && (!previous || performance.now() > connected + 1000)) ended = response;
    } catch (e) {
      reason = noResponse(server, e).message;
    } finally {
      controller.abort();
    }
    if (signal?.aborted) return;
    const allowance = cluster.link.allowance();
    // After an end, a timeout would lose the items that only the previous server has.
    outages?.lost(ended ? maxSilence + allowance : Math.max(maxFailover, allowance));
    if (cluster.servers[cluster.current] === server) {
      cluster.current = (cluster.current + 1) % cluster.servers.length;
      cluster.respondedAt = -Infinity;
    }
    if (performance.now() > connected + 1000) backoff = new Backoff(1);
    await sleep(backoff.delay(reason), signal);
  }
}

/** Adds the "offline" and "online" events of collections that no server can send, and hides short elections. */
class Availability {
  reportAt = Infinity; // when the failover in progress counts as an outage
  #reported; // go offline when no server is reachable
  /** @type {Set<string>} collections whose latest event was "offline" */
  #offline = new Set();
  /** @type {Set<string>} those of them that are catching up on the current connection */
  #recovering = new Set();
  /** @type {Set<string>} collections between "reset" and "ready" */
  #loading = new Set();
  /** @type {Map<string, {due: number, why?: string}>} by collection, the "offline" that is held back */
  #held = new Map();

  /** @param {string[]} of @param {boolean} changes @param {boolean} always the option availability */
  constructor(of, changes, always) {
    this.collections = of.filter((path) => path !== "status" && !path.startsWith("streams/"));
    this.#reported = changes && !always ? [] : this.collections;
    if (always) this.lost(maxFailover);
  }

  /**
   * Allow some time to replace a lost connection. A connection without a quorum does not restart it.
   * @param {number} failover
   */
  lost(failover) {
    this.reportAt = Math.min(this.reportAt, performance.now() + failover);
  }

  /**
   * Yield the events for an item of resumableEvents.
   * @param {Event & {text?: string}} event @returns {Generator<Event, void, void>}
   */
  *events(event) {
    const { kind, of, why, text } = event;
    if (kind === "connected") {
      this.#recovering = new Set(this.#offline);
      this.#held.clear();
    } else if (kind === "unreachable") {
      this.reportAt = Infinity;
      this.#recovering.clear();
      for (const path of [...this.#reported, ...this.#held.keys()]) this.#held.set(path, { due: 0, why });
    } else if (text !== "catching up") {
      // That comment does not prove that the server has a quorum.
      if (kind === "offline" && this.collections.includes(of)) {
        const due = Math.min(performance.now() + maxElection, this.reportAt);
        this.#recovering.delete(of);
        if (!this.#held.has(of)) this.#held.set(of, { due, why });
      } else if (kind === "online" && this.collections.includes(of)) {
        this.#held.delete(of);
        if (this.#offline.has(of)) this.#recovering.add(of);
      } else if (kind !== "comment") {
        if (kind === "reset") this.#loading.add(of);
        else if (kind === "ready") this.#loading.delete(of);
        yield event;
      }
      if (this.#held.size === 0) this.reportAt = Infinity;
    }
    for (const [path, { due, why }] of this.#held) {
      if (this.#offline.has(path) || performance.now() < due) continue;
      this.#offline.add(path);
      yield { of: path, kind: "offline", why };
    }
    const current = this.#recovering.size > 0 && this.#isCurrent(event);
    for (const path of this.#recovering) {
      if (!current || this.#loading.has(path)) continue;
      this.#recovering.delete(path);
      this.#offline.delete(path);
      yield { of: path, kind: "online" };
    }
  }

  /** Report whether an item shows that the missed changes have arrived. @param {Event & {text?: string}} event */
  #isCurrent({ kind, of, text }) {
    return text === "caught up" || (kind === "online" && this.#recovering.has(of));
  }
}

/**
 * Yield the events of the paths. See Network.follow.
 * @param {Transport} transport @param {string[]} of @param {FollowOptions} [options]
 * @returns {AsyncGenerator<Event, void, void>}
 */
export function subscribe(transport, of, options = {}) {
  return interruptible(options.signal, (signal) => subscribedEvents(transport, of, { ...options, signal }));
}

/** @param {Transport} transport @param {string[]} of @param {FollowOptions} options */
async function* subscribedEvents(transport, of, { changes = false, availability: always = false, signal, ...unknown }) {
  rejectUnknownOptions("follow", unknown);
  const availability = new Availability(of, changes, always);
  const outages = availability.collections.length > 0 ? availability : undefined;
  for await (const item of resumableEvents(transport, "follow", { of, changes }, signal, outages)) {
    for (const event of availability.events(item)) yield event;
  }
}

/**
 * Call a streaming function once, and yield its items.
 * @param {Transport} transport @param {string} name @param {any} argument @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<any, void, void>}
 */
export async function* streamCall(transport, name, argument, signal) {
  transport.cluster.token.renewEarly(); // The call cannot resume after its token has expired.
  const response = await transport.send({
    method: "POST",
    path: "functions/" + quoted(name),
    body: argument,
    headers: acceptEvents,
    delivery: "once",
    timeout: Infinity,
    wait: Infinity,
    stream: true,
    signal,
  });
  try {
    for await (const { event, data } of readEvents(response, Infinity, signal)) {
      if (event === "error") throw new MosaikError(200, decoded(data).error);
      yield decoded(data);
    }
  } catch (e) {
    signal?.throwIfAborted();
    throw e instanceof MosaikError ? e : Object.assign(noResponse(response.attempt.server, e), { effect: "unknown" });
  }
}
