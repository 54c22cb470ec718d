// Event streams: subscriptions that resume at any server, and the responses of streaming functions.

import { maxResponseLength, maxSilence, noResponse } from "./attempts.mjs";
import { decoded, quoted } from "./encoding.mjs";
import { isTemporary, MosaikError, warnUnknownOptions } from "./errors.mjs";
import { latestEvents } from "./latest.mjs";
import { Backoff, onAbort, sleep, watchdog } from "./timing.mjs";
/** @import { APIRequest, APIResponse } from "./attempts.mjs" */
/** @import { Transport } from "./transport.mjs" */

const legacySilence = 75_000; // earlier releases send a heartbeat every 25 s
const maxReconnects = 20; // to reach a certain server through a load balancer
const maxFailover = 2000; // without a connection, after which a subscription is offline
const minReconnectTime = 100;
const maxElection = 500; // how long an "offline" from a server is held back, because "online" may follow
const catchUpTime = 1000; // of waiting for events, after which a connection without heartbeats counts as current
const acceptEvents = { Accept: "text/event-stream" };

/**
 * @typedef {object} Event An event of a subscription.
 * @property {string} of the subscribed path, such as maps/visits
 * @property {string} kind "put", "deleted", "expired", "evicted" or "cleared"; for lists "inserted", "replaced" or
 *   "removed"; and for streams "item". A "reset" is followed by all current elements and then by "ready". A "gap"
 *   reports lost items and the reason. "offline" and "online" report the availability of the collection or stream.
 * @property {any} [key]
 * @property {any} [new]
 * @property {any} [old]
 * @property {number} [at] position in a list
 * @property {any} [value] an item of a stream, or the status
 * @property {string} [from] the node that sent the item
 * @property {number} [lost] number of items in a gap; undefined if unknown
 * @property {string} [why]
 *
 * @typedef {object} FollowOptions
 * @property {boolean} [changes] skips the current contents
 * @property {AbortSignal} [signal] stops the subscription
 */

/**
 * Yield the fields of each server-sent event, and close the connection at the end.
 * @param {APIResponse} response @param {number} silence after which the connection counts as lost
 * @param {AbortSignal} [signal] @param {boolean} [comments] a heartbeat is an event that has a field without a name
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
 * @param {boolean} [outages] adds the kinds "unreachable", which reports that a lost connection was not replaced in
 *   time, and "idle", which reports that the server has no further events to send
 * @returns {AsyncGenerator<any, void, void>}
 */
export async function* resumableEvents(transport, path, query, signal, outages = false) {
  const { cluster } = transport;
  /** @type {Record<string, string>} */
  const headers = { ...acceptEvents };
  const request = { method: "GET", path, query, headers, wait: 1000, heartbeat: true, stream: true, signal };
  const hasStreams = [query.of ?? []].flat().some((of) => of.startsWith("streams/"));
  /** Record the ID of an event, and return its data. @param {Record<string, string>} fields */
  const parse = ({ id, data }) => {
    if (id) headers["Last-Event-ID"] = id;
    return data ? decoded(data) : undefined; // A heartbeat may have only an ID.
  };
  /** @type {APIResponse | undefined} */
  let ended;
  let reportAt = Infinity; // when to yield "unreachable"
  for (let backoff = new Backoff(1); !signal?.aborted;) {
    const previous = ended;
    ended = undefined;
    /** @type {APIResponse} */
    let response;
    const timeout = reportAt < Infinity ? Math.max(reportAt - performance.now(), minReconnectTime) : undefined;
    try {
      const limited = { ...request, timeout };
      response = await (previous ? reconnect(transport, limited, previous) : transport.send(limited));
    } catch (e) {
      if (signal?.aborted) return;
      if (!isTemporary(e)) throw e;
      const why = /** @type {Error} */ (e).message;
      if (reportAt < Infinity) yield { kind: "unreachable", why };
      reportAt = Infinity;
      await sleep(backoff.delay(why), signal);
      continue;
    }
    const { server, controller } = response.attempt;
    const heartbeats = response.http.header("mosaik-heartbeat") !== "";
    const silence = heartbeats ? maxSilence + cluster.link.allowance() : legacySilence;
    const connected = performance.now();
    let reason = `${server.url} closed the connection`;
    try {
      if (heartbeats) yield { kind: "connected" };
      if (heartbeats && outages && hasStreams) yield { kind: "idle" }; // latestEvents hides the heartbeats.
      const events = readEvents(response, silence, signal, outages);
      for await (const fields of events) {
        const event = parse(fields);
        if (hasStreams && event?.slot) yield* latestEvents(event, events, parse, controller, signal);
        else if (event) yield event;
        else if ("" in fields) yield { kind: "idle" };
      }
      if (hasStreams && (!previous || performance.now() > connected + 1000)) ended = response;
    } catch (e) {
      reason = noResponse(server, e).message;
    } finally {
      controller.abort();
    }
    if (signal?.aborted) return;
    // A timeout on a slow link would lose the items that only the previous server has.
    if (outages && heartbeats) reportAt = performance.now() + maxFailover + (ended ? cluster.link.allowance() : 0);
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
  #reported; // go offline when no server is reachable
  /** @type {Set<string>} collections whose latest event was "offline" */
  #offline = new Set();
  /** @type {Set<string>} those of them that are catching up on the current connection */
  #recovering = new Set();
  /** @type {Set<string>} collections between "reset" and "ready" */
  #loading = new Set();
  /** @type {Map<string, {due: number, why?: string}>} by collection, the "offline" that is held back */
  #held = new Map();
  #hasStreams;
  #hasHeartbeats = false; // "idle" arrives regularly, so an event can be held back
  #waited = 0; // for the events of the current connection; excludes the time spent in the caller
  #waitingSince = 0;

  /** @param {string[]} of @param {boolean} changes */
  constructor(of, changes) {
    this.collections = of.filter((path) => path !== "status" && !path.startsWith("streams/"));
    this.#reported = changes ? [] : this.collections;
    this.#hasStreams = of.some((path) => path.startsWith("streams/"));
  }

  /** Yield the events for an item of resumableEvents. @param {Event} event @returns {Generator<Event, void, void>} */
  *events(event) {
    const { kind, of, why } = event;
    this.#waited += performance.now() - this.#waitingSince;
    if (kind === "connected") {
      [this.#recovering, this.#waited] = [new Set(this.#offline), 0];
      this.#held.clear();
      this.#hasHeartbeats = !this.#hasStreams;
    } else if (kind === "unreachable") {
      this.#recovering.clear();
      for (const path of [...this.#reported, ...this.#held.keys()]) this.#held.set(path, { due: 0, why });
    } else if (kind === "offline" && !of.startsWith("streams/")) {
      this.#recovering.delete(of);
      if (!this.#held.has(of))
        this.#held.set(of, { due: this.#hasHeartbeats ? performance.now() + maxElection : 0, why });
    } else if (kind === "online" && this.#held.has(of) && !this.#offline.has(of)) {
      this.#held.delete(of);
    } else if (kind !== "idle") {
      if (kind === "reset") this.#loading.add(of);
      else if (kind === "ready") this.#loading.delete(of);
      else if (kind === "online") {
        this.#offline.delete(of);
        this.#recovering.delete(of);
        this.#held.delete(of);
      }
      yield event;
    }
    for (const [path, { due, why }] of this.#held) {
      if (this.#offline.has(path) || performance.now() < due) continue;
      this.#offline.add(path);
      yield { of: path, kind: "offline", why };
    }
    const current = kind === "idle" || this.#waited >= catchUpTime;
    for (const path of this.#recovering) {
      if (!current || this.#loading.has(path)) continue;
      this.#recovering.delete(path);
      this.#offline.delete(path);
      yield { of: path, kind: "online" };
    }
    this.#waitingSince = performance.now();
  }
}

/**
 * Yield the events of the paths. See Network.follow.
 * @param {Transport} transport @param {string[]} of @param {FollowOptions} [options]
 * @returns {AsyncGenerator<Event, void, void>}
 */
export async function* subscribe(transport, of, { changes = false, signal, ...unknown } = {}) {
  warnUnknownOptions("follow", unknown);
  const availability = new Availability(of, changes);
  const outages = availability.collections.length > 0;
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
