// The attempts of one request: retries, hedging and failover.
//
// A frozen or partitioned server looks like a slow one. So when an attempt stays silent, the request is also
// sent to the next server, and the first response wins. This is called hedging. It needs no health checks, and it
// therefore also works behind a load balancer, where the client cannot choose the server.
//
// A large request is also silent while it crosses a slow link, and the buffers of sockets and proxies hide its progress.
// So small probes are hedged in its place, and it is sent again only if a later attempt of a probe overtakes the first.

import { decoded, durationText, encoded, queryText } from "./encoding.mjs";
import { isFull, isMissing, isTemporary, mayBeOutage, MosaikError, withUnknownEffect } from "./errors.mjs";
import { WriteKey } from "./keys.mjs";
import { minRate, smallBody } from "./link.mjs";
import { connectionReplaced, connectionReusable, isForFramework, isUntrusted, neverSent } from "./platform.mjs";
import { resolverOf } from "./resolver.mjs";
import { onAbort } from "./signals.mjs";
import { Backoff, lagCheckInterval, LagMeter, sleep, stopwatch, watchdog } from "./timing.mjs";
/** @import { Admission, Lane } from "./admission.mjs" */
/** @import { Cluster, Server } from "./cluster.mjs" */
/** @import { HTTPClient, HTTPResponse } from "./platform.mjs" */
/** @import { Shutdown } from "./shutdown.mjs" */

const heartbeatInterval = 400;
export const maxSilence = 2000; // without a heartbeat, after which a connection that cannot be hedged is given up
export const maxResponseLength = 1 << 28; // characters of a response or an event
const fastHedges = 8; // attempts that start at the hedge delay; later ones start at doubling intervals
const maxHedgeInterval = 2000;
const maxInFlight = 10; // attempts of one request
const maxRejections = 20; // by other servers, after which a write concludes that the server it is pinned to is gone
const maxSlotRejections = 8; // after which a write concludes that no server accepts its slot
const minFullRejections = 4; // before a write concludes that all servers behind a single URL are full
const fullWait = 3000; // how long a write looks for a server with space; it includes a leader election
const fullAvoidance = 10_000; // how long later writes do not start at a full server
const settleTime = 2500; // how long a failed write waits for its other attempts, which may still succeed
const duplicateWait = 1000; // how long a duplicate waits for the other attempts, one of which may be the original
const responseMargin = 500; // between the end of a server's wait and the deadline
const pinnedWindow = 50_000; // how long to retry after a lost response; a busy server keeps a key for only 60 s
const replicatedWindow = 300_000; // the same for a collection, which keeps a key for 10 minutes

/**
 * @typedef {"repeatable" | "replicated" | "pinned" | "once"} Delivery How a request is kept from taking effect twice.
 *   "repeatable": a repetition is harmless. "replicated": the collection remembers the idempotency key, so any server
 *   can handle an attempt. "pinned": one server process remembers the key; each attempt names it, and all others reject
 *   it. "once": another server is tried only if no attempt can have been applied.
 *
 * @typedef {object} APIRequest
 * @property {string} method
 * @property {string} path relative to the API's root
 * @property {Record<string, any>} [query] see queryText
 * @property {any} [body] must not be undefined if the property exists
 * @property {string} [json] the body, if it is already encoded
 * @property {Record<string, string>} [headers]
 * @property {Delivery} [delivery] "replicated" by default; ignored for GET
 * @property {number} [timeout] for all attempts
 * @property {boolean} [extensible] transfers extend timeout if they extend the client's timeout
 * @property {number} [downloadTimeout] replaces a shorter timeout once a large response is arriving
 * @property {number} [hedgeAfter] the minimum hedge delay
 * @property {Record<string, any>} [optional] parameters that are dropped if a server rejects them
 * @property {number} [wait] how long the server may take to respond
 * @property {number} [serverTimeout] the parameter timeout. It shrinks near the deadline, so that the server's error arrives.
 * @property {number} [callTimeout] the parameter timeout of a function call, from which the time in the queue is deducted
 * @property {Lane} [lane] selects the limits; "call" by default, and the transport recognizes "stale" and "pinned"
 * @property {Admission} [admission] has the permits of the request; with it, further hedges need permits too
 * @property {boolean} [isProbe] the admission belongs to another request, so this one never yields its permits
 * @property {boolean} [heartbeat] ask for heartbeats while the server waits; a pinned request always does
 * @property {boolean} [stream] return as soon as a successful response has its headers
 * @property {WriteKey} [key] the replicated idempotency key, which the caller releases; a new one by default
 * @property {AbortSignal} [signal] abandons the request, which then throws the signal's reason
 * @property {(text: string) => void} [onProgress] gets what has arrived of a large, successful response
 * @property {number} [linger] how long after its start the request ignores the signal
 * @property {LagMeter} [lag] excludes the lag of the event loop from the timeout; a started shutdown does that too
 * @property {Shutdown} [shutdown] of the pool or the cursor that sends the request; it can shorten the timeout
 * @property {{server?: number}} [affinity] shared by requests; it has the index of the server at which one of them was
 *   abandoned, and the next one starts there
 *
 * @typedef {object} Attempt
 * @property {Server} server
 * @property {AbortController} controller closes the connection
 * @property {number} started
 * @property {string} pin the Mosaik-Server header
 * @property {string[]} optional the optional parameters that it has
 * @property {string} token
 * @property {boolean} first
 * @property {number} uploadUntil until when a slow upload can explain its silence
 * @property {number} downloaded how many bytes of a large response have arrived; 0 for a small one
 *
 * @typedef {{value: any, http: HTTPResponse, attempt: Attempt, repeated: boolean}} APIResponse repeated reports that another
 *   attempt may also have been applied.
 */

/** The server cannot replicate the idempotency key, and no attempt was applied. */
export class MustPinError extends Error {}

/** Sends attempts of a request until one gets a final response or the deadline passes. */
export class Attempts {
  #cluster;
  #request;
  #deadline;
  #initialDeadline;
  #retryUntil = Infinity; // no attempt starts later
  #margin = 0; // before the deadline, in which no attempt starts
  #permits = 0; // for hedges
  #replaceAfter = maxHedgeInterval; // the age at which a silent attempt ends if permits are scarce
  #write;
  #delivery;
  #pinned;
  #body;
  #size; // of the body
  #key;
  /** @type {Record<string, any>} */
  #optional;
  #heartbeat;
  #isPoll;
  #interval; // between heartbeats
  #index; // of the server for the next attempt
  #pin;
  #backoff;
  #started = performance.now();
  #activeAt = this.#started;
  #nextAt = this.#started;
  #keyAge = stopwatch(); // since the first attempt that may have been applied
  #count = 0;
  #hedges = 0;
  #rejections = 0;
  #slotRejections = 0;
  /** @type {Server[]} the server of each attempt that was rejected for lack of space */
  #full = [];
  #fullDeadline = Infinity; // after which such a rejection is final, unless the write is uncertain
  #uncertain = false; // an attempt without a response may have been applied
  #final = false; // no further attempt can change the error
  #mustPin = false;
  #reauthenticated = false;
  /** @type {HTTPClient | undefined} */
  #client;
  /** @type {{error: unknown} | undefined} ends the request unchanged, as when the token could not be read */
  #exception;
  #wake = () => {};
  /** @type {(() => void) | undefined} continues the request once the connections of its abandoned attempts are free */
  #afterReconnect;
  /** @type {Attempt[]} */
  #inFlight = [];
  /** @type {Set<Server>} servers whose certificates are invalid */
  #untrusted = new Set();
  /** @type {MosaikError | undefined} of the latest attempt */
  #error;
  /** @type {APIResponse | MosaikError | undefined} the outcome of all attempts */
  #outcome;
  /** @type {APIResponse | undefined} the outcome, unless an attempt in flight has applied the write */
  #duplicate;

  /** @param {Cluster} cluster @param {APIRequest} request @param {number} deadline */
  constructor(cluster, request, deadline) {
    this.#cluster = cluster;
    this.#request = request;
    this.#deadline = this.#initialDeadline = deadline;
    this.#write = request.method !== "GET";
    this.#delivery = this.#write ? (request.delivery ?? "replicated") : "repeatable";
    this.#pinned = this.#delivery === "pinned";
    this.#key = request.key && this.#delivery === "replicated" ? request.key : new WriteKey();
    this.#body = request.json ?? ("body" in request ? encoded(request.body) : undefined);
    this.#size = this.#body?.length ?? 0;
    queryText(request.query ?? {}); // An invalid parameter must not count as a failed attempt.
    this.#optional = { ...request.optional };
    this.#heartbeat = request.heartbeat || this.#pinned;
    this.#isPoll = Boolean(this.#heartbeat && request.wait && !this.#pinned);
    this.#interval = heartbeatInterval * (this.#isPoll ? cluster.pollStretch() : 1);
    const movable = this.#write && !this.#pinned && this.#delivery !== "once"; // Others need a live server.
    this.#index = request.affinity?.server ?? (movable ? cluster.serverWithSpace() : cluster.current);
    this.#pin = cluster.servers[this.#index].id;
    this.#backoff = new Backoff(cluster.servers.length);
    if (request.serverTimeout)
      this.#margin = Math.min(responseMargin + cluster.link.allowance(), (deadline - this.#started) / 4);
  }

  /** @returns {Promise<APIResponse>} */
  async run() {
    const { signal, linger = 0, key, affinity, shutdown, admission, isProbe, wait = 0 } = this.#request;
    this.#client = await this.#cluster.client();
    if (this.#pinned || this.#delivery === "replicated")
      this.#key.assign(this.#cluster.slotScope(this.#request.path, this.#pinned));
    const wake = () => this.#wake();
    const forget = onAbort(signal, wake);
    shutdown?.listeners.add(wake);
    if (this.#isPoll) this.#cluster.polls.add(this);
    let { lag } = this.#request;
    try {
      for (;;) {
        if (this.#outcome instanceof MosaikError) throw this.#outcome;
        if (this.#outcome) return this.#outcome;
        if (this.#exception) throw this.#exception.error;
        if (this.#afterReconnect) {
          await connectionReplaced();
          this.#afterReconnect();
          this.#afterReconnect = undefined;
          continue;
        }
        if (shutdown?.started) lag ??= new LagMeter();
        if (lag) this.#exclude(lag.check());
        const now = performance.now();
        if (shutdown) this.#deadline = Math.min(this.#deadline, shutdown.deadline(this.#started + wait));
        const stopAt = signal?.aborted ? this.#started + linger : Infinity;
        if (now >= stopAt || (signal?.aborted && this.#inFlight.length === 0)) throw this.#abortError(signal?.reason);
        const stallsAt = shutdown?.stallsAt() ?? Infinity;
        if (now >= stallsAt) throw this.#failure();
        const uploadUntil = this.#inFlight.at(-1)?.uploadUntil ?? 0;
        const earliest = Math.max(this.#nextAt, uploadUntil);
        const tooLate = earliest > Math.min(this.#retryUntil, this.#deadline - this.#margin);
        const due = this.#final || tooLate ? Infinity : earliest;
        this.#releaseHedgePermits();
        const nextAt = now >= due && this.#awaitsToken() ? this.#deadline : due;
        if (now >= nextAt && nextAt === due) {
          if (this.#mayHaveLostKey()) this.#final = true;
          else if (admission?.hasYielded && !isProbe) {
            this.#final = !(await admission.resume(this.#deadline).catch(() => false));
            lag?.skip();
          } else if (this.#makeRoom(now)) this.#start(this.#client);
          continue;
        }
        const until = Math.min(this.#deadline, Math.max(this.#silenceLimit(), uploadUntil));
        if (now >= until || (due === Infinity && this.#inFlight.length === 0)) throw this.#failure();
        await new Promise((resolve) => {
          const checkAt = lag ? now + lagCheckInterval : Infinity;
          const cancel = watchdog(Math.min(until, nextAt, stopAt, stallsAt, checkAt) - now, wake);
          this.#wake = () => resolve(cancel());
        });
      }
    } catch (e) {
      if (this.#duplicate) return this.#duplicate;
      throw e;
    } finally {
      forget();
      shutdown?.listeners.delete(wake);
      this.#cluster.polls.delete(this);
      if (affinity && signal?.aborted && this.#inFlight.length > 0)
        affinity.server = this.#cluster.servers.indexOf(this.#inFlight[0].server);
      for (const attempt of this.#inFlight.splice(0)) attempt.controller.abort();
      this.#releaseHedgePermits();
      if (this.#key !== key) this.#key.release();
      if (admission?.limits.hasQueue()) await connectionReusable();
    }
  }

  /** Postpone the time limits of the request and of the releases that are queued behind it. @param {number} lag */
  #exclude(lag) {
    if (lag === 0) return;
    this.#started += lag;
    this.#deadline += lag;
    this.#request.admission?.restartQueueTimeout();
  }

  /** Report whether the token is being read, and wake the request afterwards. */
  #awaitsToken() {
    const reading = this.#cluster.token.refresh();
    reading?.catch((error) => (this.#exception = { error })).then(() => this.#wake());
    return reading !== undefined;
  }

  /**
   * Get a permit for another attempt, or replace the latest of the attempts that need none. Return false if the attempt
   * must wait, because that one may only be slow, or until its connection is free.
   * @param {number} now
   */
  #makeRoom(now) {
    const { admission } = this.#request;
    const count = this.#inFlight.length;
    if (!admission || count < admission.freeAttempts || count >= maxInFlight) return true;
    if (admission.limits.hedges.tryAcquire()) {
      this.#permits++;
      return true;
    }
    const replaced = this.#inFlight[admission.freeAttempts - 1];
    if (now < replaced.started + this.#replaceAfter) {
      this.#nextAt = now + this.#cluster.link.hedgeDelay();
      return false;
    }
    this.#replaceAfter *= 2;
    this.#abandon(replaced);
    this.#afterReconnect = () => {};
    return false;
  }

  /** Keep only the permits that the attempts in flight need. */
  #releaseHedgePermits() {
    const { admission } = this.#request;
    if (!admission) return;
    const needed = Math.max(this.#inFlight.length - admission.freeAttempts, 0);
    for (; this.#permits > needed; this.#permits--) admission.limits.hedges.release();
  }

  /**
   * Yield the permits, because a server has responded that the request must wait for room or for a quorum. Another attempt
   * may still succeed, so it ends only if it has been silent for long and other calls are queued.
   * @param {MosaikError} error
   */
  #letOthersPass(error) {
    const { admission, isProbe } = this.#request;
    if (!admission?.mayYield || isProbe || this.#final) return;
    const needsRoom = error.status === 429;
    if (this.#inFlight.length > 0) {
      const isSilent = performance.now() >= this.#inFlight[0].started + this.#replaceAfter;
      if (!(isSilent && admission.limits.hasBacklog())) return;
      this.#replaceAfter *= 2;
      for (const attempt of [...this.#inFlight]) this.#abandon(attempt);
      this.#afterReconnect = () => admission.yieldPermits(needsRoom);
    } else {
      admission.yieldPermits(needsRoom);
    }
    // A burst that moved from server to server as a whole would leave its connections idle at each, and fetch keeps them.
    if (needsRoom && !this.#pinned) this.#index = Math.floor(Math.random() * this.#cluster.servers.length);
  }

  /**
   * Return the exception for an aborted signal. The client's own signals have reasons that say nothing about this write.
   * @param {unknown} reason
   */
  #abortError(reason) {
    return this.#write && this.#mayBeApplied() ? withUnknownEffect(reason) : reason;
  }

  /** @param {HTTPClient} client */
  #start(client) {
    const { servers, link } = this.#cluster;
    const server = servers[this.#index];
    if (!this.#pinned) this.#index = (this.#index + 1) % servers.length;
    if (this.#inFlight.length >= maxInFlight) this.#abandon(this.#inFlight[1]); // The first has had the most time.
    const started = performance.now();
    if (this.#inFlight.length > 0) {
      this.#hedges++;
      link.quickBody = smallBody;
    } else {
      this.#activeAt = started;
    }
    this.#count++;
    this.#key.sent = true;
    const large = this.#size > (this.#pinned ? smallBody : link.quickBody);
    if (!this.#mayBeApplied()) this.#keyAge = stopwatch();
    this.#nextAt = started + this.#allowedSilence(server);
    const headers = this.#headers();
    const pin = headers["Mosaik-Server"] ?? "";
    const attempt = {
      server,
      controller: new AbortController(),
      started,
      pin,
      optional: Object.keys(this.#optional),
      token: this.#cluster.token.value,
      first: this.#count === 1,
      uploadUntil: large ? started + link.allowance() + this.#size / minRate : 0,
      downloaded: 0,
    };
    this.#inFlight.push(attempt);
    const exchange = this.#exchange(client, attempt, headers).finally(() => this.#wake());
    if (large) {
      const ended = new AbortController();
      exchange.finally(() => ended.abort());
      this.#probeUpload(attempt, ended.signal);
    }
  }

  /** Probe the server of an upload until that ends or the server fails. @param {Attempt} attempt @param {AbortSignal} signal */
  async #probeUpload(attempt, signal) {
    const { servers, link } = this.#cluster;
    const { admission } = this.#request;
    const probe = {
      method: "GET",
      path: "about",
      signal,
      admission,
      isProbe: true,
      affinity: { server: servers.indexOf(attempt.server) },
    };
    let hedgeAfter = this.#uploadTime() - link.hedgeDelay();
    // The first probe needs a new connection while the upload overflows the link's queue.
    if (link.isDistant()) hedgeAfter = Math.max(hedgeAfter, maxSilence + link.allowance());
    await sleep(link.hedgeDelay(), signal);
    while (!signal.aborted && performance.now() < attempt.uploadUntil) {
      const attempts = new Attempts(this.#cluster, { ...probe, hedgeAfter }, attempt.uploadUntil);
      const response = await attempts.run().catch(() => undefined); // If the error persists, the next attempt reports it.
      if (!response?.attempt.first) break;
      this.#transferred(attempt);
      hedgeAfter = maxSilence + link.allowance(); // A lost packet must not restart the upload.
      await sleep(heartbeatInterval, signal);
    }
    attempt.uploadUntil = 0;
    this.#wake();
  }

  /**
   * Restart the default timeout after progress, up to the time that the bodies need at the minimum rate.
   * @param {Attempt} attempt
   */
  #transferred(attempt) {
    const { timeout, extensible = timeout === undefined, downloadTimeout = 0, shutdown } = this.#request;
    if (attempt.uploadUntil || attempt.downloaded) shutdown?.progressed(); // A heartbeat is no progress.
    if (attempt.downloaded && !this.#final) this.#deadline = Math.max(this.#deadline, this.#started + downloadTimeout);
    if (!this.#cluster.defaultTimeout || !extensible || this.#final) return;
    const limit = this.#initialDeadline + (this.#size + attempt.downloaded) / minRate;
    this.#deadline = Math.max(this.#deadline, Math.min(performance.now() + this.#cluster.timeout, limit));
  }

  #mayBeApplied() {
    return this.#uncertain || this.#inFlight.length > 0;
  }

  #mayBeDuplicate() {
    return this.#write && Boolean(this.#request.query?.step || this.#request.query?.source);
  }

  #keyWindow() {
    return this.#pinned ? pinnedWindow : replicatedWindow;
  }

  /** Report whether another attempt could apply the write twice, as after this process was frozen or suspended. */
  #mayHaveLostKey() {
    return (
      this.#key.text !== "" && this.#mayBeApplied() && this.#keyAge() > this.#keyWindow() + (this.#request.wait ?? 0)
    );
  }

  #headers() {
    const headers = { ...this.#request.headers };
    if (this.#cluster.token.value) headers.Authorization = "Bearer " + this.#cluster.token.value;
    if (this.#heartbeat) headers["Mosaik-Heartbeat"] = durationText(this.#interval);
    if (this.#body !== undefined) {
      headers["Content-Type"] = "application/json";
      headers["Mosaik-Values"] = "json";
    }
    const where = this.#key.inSlot ? "slot" : "replicated";
    if (this.#key.text) headers["Idempotency-Key"] = this.#key.text;
    // If the server is not known yet, its rejection identifies it.
    if (this.#pinned) headers["Mosaik-Server"] = this.#pin || "unknown";
    else if (this.#key.text) Object.assign(headers, { "Mosaik-Server": "any", "Mosaik-Idempotency": where });
    return headers;
  }

  /** Return how long the attempts in flight may be silent before another one starts. @param {Server} server */
  #allowedSilence(server) {
    if (this.#delivery === "once" || (this.#pinned && !server.balanced)) return Infinity;
    const doublings = this.#pinned ? this.#hedges : Math.max(this.#hedges - fastHedges, 0);
    const base = Math.max(this.#cluster.link.hedgeDelay(), this.#request.hedgeAfter ?? 0);
    const delay = Math.max(Math.min(base * 2 ** doublings, maxHedgeInterval), base);
    return delay + (this.#heartbeat ? this.#interval : (this.#request.wait ?? 0)) + this.#uploadTime();
  }

  /**
   * Restart the allowed silence, because a TLS handshake has advanced. A second handshake would only slow it down.
   * @param {Attempt} attempt
   */
  #postponeHedge(attempt) {
    if (!this.#inFlight.includes(attempt)) return;
    this.#nextAt = Math.max(this.#nextAt, performance.now() + this.#allowedSilence(attempt.server));
  }

  #uploadTime() {
    return this.#size / 1000;
  }

  /** Return when a pinned request gives up its silent server, so that the program can continue at another. */
  #silenceLimit() {
    const watched = this.#pinned && this.#heartbeat && this.#cluster.hasAlternatives();
    if (!watched || this.#inFlight.length === 0) return Infinity;
    return this.#activeAt + heartbeatInterval + maxSilence + this.#cluster.link.allowance() + this.#uploadTime();
  }

  /**
   * Send one attempt and record its result. It does nothing further once the attempt has been abandoned.
   * @param {HTTPClient} client @param {Attempt} attempt @param {Record<string, string>} headers
   */
  async #exchange(client, attempt, headers) {
    const { method, path, query, stream, wait, serverTimeout } = this.#request;
    const { server, controller } = attempt;
    const left = Math.max(this.#deadline - this.#margin - attempt.started, 1);
    const timeout = serverTimeout ? { timeout: Math.min(serverTimeout, left) } : {};
    let http, result;
    try {
      const url = server.url + path + queryText({ ...query, ...this.#optional, ...timeout });
      http = await resolverOf(server.url).send(client, url, {
        method,
        headers,
        body: this.#body,
        signal: controller.signal,
        onHandshake: () => this.#postponeHedge(attempt),
      });
      result = stream && http.status === 200 ? { status: 200 } : parseResponse(http, await this.#read(attempt, http));
    } catch (e) {
      // After another attempt of a write, the error must report its effect.
      if (isForFramework(e) && (attempt.first || !this.#write)) return void (this.#exception = { error: e });
      if (isUntrusted(e)) this.#client = await this.#cluster.reloadCA();
      if (!this.#inFlight.includes(attempt)) return;
      this.#abandon(attempt, !neverSent(e));
      const untrusted = isUntrusted(e) && this.#client === client;
      if (untrusted && this.#untrusted.add(server).size === this.#cluster.servers.length) this.#final = true;
      return this.#retry(noResponse(server, e));
    }
    if (this.#outcome || !this.#inFlight.includes(attempt)) return;
    this.#inFlight.splice(this.#inFlight.indexOf(attempt), 1);
    const responder = http.header("mosaik-server");
    server.id = responder || server.id;
    if (!wait && (result.status < 300 || result.status === 404))
      this.#cluster.link.record(attempt.started, this.#size, attempt.downloaded);
    else if (stream && result.status === 200) this.#cluster.link.recordWait(attempt.started);
    if (result.status >= 300) {
      return this.#failed(attempt, responder, this.#responseError(result), result.replicated);
    }
    this.#cluster.reached.add(this.#request);
    this.#cluster.token.accepted = true;
    this.#cluster.prefetch.whenIdle();
    this.#cluster.prefer(server);
    const response = { value: result.body, http, attempt, repeated: this.#mayBeApplied() };
    if (this.#inFlight.length > 0 && this.#mayBeDuplicate() && result.body?.duplicate) {
      [this.#duplicate, this.#final] = [response, true];
      this.#deadline = Math.min(this.#deadline, performance.now() + duplicateWait + this.#cluster.link.allowance());
    } else {
      this.#outcome = response;
    }
  }

  /**
   * Read a body. While an attempt receives a successful response or heartbeats, those that are not ahead of it are
   * abandoned.
   * @param {Attempt} attempt @param {HTTPResponse} http
   */
  async #read(attempt, http) {
    const decoder = new TextDecoder();
    for (let text = ""; ;) {
      const part = await http.read();
      if (!part) return text + decoder.decode();
      text += decoder.decode(part, { stream: true });
      if (text.length > maxResponseLength) throw new Error(`the response exceeds ${maxResponseLength} characters`);
      if (text.length > smallBody) attempt.downloaded = text.length;
      if (http.status !== 200 || !this.#inFlight.includes(attempt) || this.#mayBeDuplicate()) continue;
      for (const other of this.#inFlight.filter((a) => a !== attempt && a.downloaded <= attempt.downloaded))
        this.#abandon(other);
      this.#hedges = 0;
      this.#activeAt = performance.now();
      this.#nextAt = this.#activeAt + this.#allowedSilence(attempt.server);
      // A lost packet must not restart a long download.
      if (attempt.downloaded) {
        this.#nextAt += Math.min(this.#activeAt - attempt.started, maxSilence);
        this.#request.onProgress?.(text);
      }
      attempt.uploadUntil = 0;
      this.#transferred(attempt);
    }
  }

  /** Return the error of a response, and record whether it found the collection. @param {{status: number, body?: any}} response */
  #responseError({ status, body }) {
    const { reached } = this.#cluster;
    if (status === 404 && String(body?.message).startsWith("unknown path "))
      body = {
        ...body,
        message: `the server does not support this operation, and may need an upgrade: ${body.message}`,
      };
    const error = new MosaikError(status, body);
    if (error.code === "aborted" || isMissing(error)) reached.add(this.#request);
    else if (mayBeOutage(error) && reached.has(this.#request)) error.code = "unavailable";
    return error;
  }

  /**
   * Decide what follows an error response.
   * @param {Attempt} attempt @param {string} responder @param {MosaikError} error
   * @param {boolean} [recorded] the error is the recorded outcome of the idempotency key
   */
  #failed({ server, pin, optional, token }, responder, error, recorded) {
    if (this.#key.inSlot && error.field === "Mosaik-Idempotency") return this.#slotRejected(server, error, recorded);
    if (this.#pinned && error.status === 409 && error.effect === "unknown" && responder && responder !== pin) {
      return this.#misdirected(server, responder, error);
    }
    if (error.status === 400 && optional.includes(error.field)) {
      delete this.#optional[error.field];
      this.#index = this.#cluster.servers.indexOf(server);
      this.#nextAt = performance.now();
      return;
    }
    if (error.effect === "unknown") this.#responseLost();
    if (error.status === 401 && this.#cluster.token.reject(token)) {
      error._body.renewable = this.#cluster.token.accepted; // The next token may not have been issued yet.
      if (error.effect === "none" && !this.#reauthenticated) {
        [this.#reauthenticated, this.#error, this.#nextAt] = [true, error, performance.now()];
        if (this.#request.stream && this.#request.affinity) this.#index = this.#cluster.servers.indexOf(server);
        return;
      }
    }
    // The server that a request is pinned to would only replay its error, but a proxy's error does not come from it.
    const repeatable = !this.#pinned || !error._body.code || (error.effect === "none" && error.status !== 504);
    // After a 401, the server continues the request, and keeps the result for an attempt with a valid token.
    if (isTemporary(error) && error.effect !== "applied" && (repeatable || error.status === 401)) {
      this.#retry(error);
      return this.#letOthersPass(error);
    }
    error._body.replicated = recorded;
    if (isFull(error) && !recorded) {
      this.#recordFull(server);
      if (this.#mayFindSpace()) return this.#retry(error);
    }
    this.#cluster.prefer(server);
    if (recorded || error.effect === "applied" || !this.#write) {
      this.#outcome = error;
      return;
    }
    this.#mustPin = error._body.pin === true;
    this.#finish(error);
  }

  /** @param {Server} server */
  #recordFull(server) {
    const now = performance.now();
    server.fullUntil = now + fullAvoidance;
    this.#full.push(server);
    this.#fullDeadline = Math.min(this.#fullDeadline, now + fullWait + this.#cluster.link.allowance());
  }

  /** Report whether a write that a full server has rejected should be sent to another server. */
  #mayFindSpace() {
    if (this.#mayBeApplied()) return !this.#pinned; // Only a server with space can report the outcome.
    if (performance.now() >= this.#fullDeadline) return false;
    const count = this.#cluster.servers.length;
    return count > 1 ? new Set(this.#full).size < count : this.#full.length < minFullRejections;
  }

  /**
   * Continue without the slot if that is safe.
   * @param {Server} server @param {MosaikError} error @param {boolean} [spent] no attempt with the slot can take effect
   */
  #slotRejected(server, error, spent) {
    this.#slotRejections++; // A load balancer may have hidden an attempt, so one rejection proves nothing.
    const exhausted = this.#slotRejections >= maxSlotRejections;
    if (!spent) this.#key.discardSlot();
    if (!spent && (this.#key.uncertain || this.#mayBeApplied())) {
      // The attempts in flight may also be rejected, which proves that none was applied.
      if (!this.#key.uncertain && !this.#uncertain) return;
      this.#responseLost();
      const message = `${server.url} cannot tell whether the write was applied: ${error.message}`;
      const failure = new MosaikError(0, { code: "unavailable", message });
      if (!exhausted) return this.#retry(failure);
      this.#key.uncertain = false; // The caller decides whether to repeat the write.
      return this.#finish(failure);
    }
    if (spent || exhausted) {
      // Their responses would not reflect the attempts without the slot.
      for (const attempt of this.#inFlight.splice(0)) attempt.controller.abort();
      this.#key.leaveSlot(this.#pinned);
    }
    this.#index = this.#cluster.servers.indexOf(server);
    this.#nextAt = performance.now();
  }

  /**
   * Handle a write that another server has rejected without applying it.
   * @param {Server} server @param {string} responder @param {MosaikError} error
   */
  #misdirected(server, responder, error) {
    this.#rejections++;
    if (this.#rejections > 1 && !this.#uncertain) server.balanced = true; // A restart explains only one rejection.
    if (this.#rejections >= maxRejections) return this.#finish(error);
    // Behind a load balancer, switching on every rejection could chase the rotation forever.
    if (this.#canRepin() && (!server.balanced || !this.#pin || this.#rejections % 5 === 0)) this.#pin = responder;
    // If no time is left for another attempt, the reason of the previous server explains the failure.
    if (!this.#request.serverTimeout || this.#error?.status !== 503) this.#error = error;
    this.#nextAt = performance.now();
  }

  #canRepin() {
    return this.#pinned && !this.#mayBeApplied();
  }

  /** Schedule another attempt after a temporary failure. @param {MosaikError} error */
  #retry(error) {
    if (this.#final && this.#error) return;
    if (!error.status && this.#error?.status === 507) error = this.#error; // It names the cause, unlike a server that is down.
    this.#error = error;
    this.#final ||= this.#delivery === "once" && (this.#mayBeApplied() || this.#count >= this.#cluster.servers.length);
    if (this.#canRepin()) {
      this.#index = (this.#index + 1) % this.#cluster.servers.length;
      this.#pin = this.#cluster.servers[this.#index].id;
    }
    this.#nextAt = Math.min(this.#nextAt, performance.now() + this.#backoff.delay(error.message));
  }

  /** Start no further attempts, and give those in flight some time to succeed. @param {MosaikError} error */
  #finish(error) {
    this.#error = error;
    this.#final = true;
    this.#deadline = Math.min(this.#deadline, performance.now() + settleTime + this.#cluster.link.allowance());
  }

  /** @param {Attempt} attempt @param {boolean} [sent] */
  #abandon(attempt, sent = true) {
    this.#inFlight.splice(this.#inFlight.indexOf(attempt), 1);
    attempt.controller.abort();
    if (sent && attempt.pin !== "unknown") this.#responseLost();
  }

  #responseLost() {
    if (!this.#write || this.#uncertain) return;
    this.#uncertain = this.#key.uncertain = true;
    this.#retryUntil = performance.now() + this.#keyWindow();
  }

  /** Abandon all attempts, and return the exception for the request. */
  #failure() {
    let error = this.#error;
    if (!error || (this.#inFlight.length > 0 && !this.#final && !error.status)) {
      error = noResponse(this.#inFlight[0]?.server ?? this.#cluster.servers[this.#index], new Error("timed out"));
      this.#cluster.respondedAt = -Infinity;
    }
    for (const attempt of [...this.#inFlight]) this.#abandon(attempt);
    if (this.#mustPin && !this.#uncertain) return new MustPinError();
    error.effect = this.#uncertain ? "unknown" : "none"; // A response describes only its own attempt.
    return error;
  }
}

/** Return the error for a request that got no response. @param {Server} server @param {any} cause */
export function noResponse(server, cause) {
  const expired = (cause?.cause ?? cause)?.code === "CERT_HAS_EXPIRED";
  const remedy = expired ? "; renew the server's certificate" : "; pass the CA's certificate as caFile";
  const advice = isUntrusted(cause) ? remedy : "";
  const message = `no response from ${server.url}: ${cause?.cause?.message || cause?.message || cause?.code}${advice}`;
  return new MosaikError(0, { code: "unavailable", message }, cause);
}

/**
 * Return the status and the decoded body of a complete response.
 * @param {HTTPResponse} http @param {string} text @returns {{status: number, body?: any, replicated?: boolean}}
 */
function parseResponse(http, text) {
  if (http.status >= 300 && http.status < 400) {
    const message = `the request was redirected to ${http.header("location") || "another URL"}; connect to that server`;
    return { status: http.status, body: { message } };
  }
  try {
    // The status of a deferred response follows the heartbeats.
    if (http.header("mosaik-deferred")) return decoded(text);
    const body = http.status === 204 ? undefined : decoded(text);
    return { status: http.status, body, replicated: http.header("mosaik-idempotency") !== "" };
  } catch {
    if (http.status < 300) throw new Error(`the response is incomplete or is not JSON: ${text.slice(0, 80)}`);
    return { status: http.status, body: { message: text.slice(0, 500) } }; // an error page from a proxy
  }
}
