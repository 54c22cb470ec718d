// The attempts of one request: retries, hedging and failover.
//
// A frozen or partitioned server looks like a slow one. So when an attempt stays silent, the request is also
// sent to the next server, and the first response wins. This is called hedging. It needs no health checks, and it
// therefore also works behind a load balancer, where the client cannot choose the server.
//
// Attempts runs the loop, and decides when silence calls for a hedge. Flight tracks what may have been applied, and
// Plan holds the next attempt and the deadline. Retries changes that plan after a failure, and HedgePermits limits the
// hedges.

import { durationText, encoded, queryText } from "./encoding.mjs";
import { MosaikError } from "./errors.mjs";
import { Flight, maxInFlight } from "./flight.mjs";
import { HedgePermits, maxHedgeInterval } from "./hedges.mjs";
import { heartbeatInterval, maxSilence, minRate, smallBody } from "./link.mjs";
import { Plan } from "./plan.mjs";
import { connectionReplaced, connectionReusable, isForFramework, isUntrusted } from "./platform.mjs";
import { mayBeDuplicate } from "./request.mjs";
import { resolverOf } from "./resolver.mjs";
import { maxResponseLength, parseResponse } from "./responses.mjs";
import { Retries } from "./retries.mjs";
import { onAbort } from "./signals.mjs";
import { lagCheckInterval, LagMeter, stopwatch, watchdog } from "./timing.mjs";
import { probeUpload } from "./uploads.mjs";
/** @import { Cluster, Server } from "./cluster.mjs" */
/** @import { Attempt } from "./flight.mjs" */
/** @import { HTTPClient, HTTPResponse } from "./platform.mjs" */
/** @import { APIRequest, APIResponse } from "./request.mjs" */

const fastHedges = 8; // attempts that start at the hedge delay; later ones start at doubling intervals
const duplicateWait = 1000; // how long a duplicate waits for the other attempts, one of which may be the original

/** Sends attempts of a request until one gets a final response or the deadline passes. */
export class Attempts {
  #cluster;
  #request;
  #flight;
  #plan;
  /** @type {Retries | undefined} Most requests succeed at their first attempt, and need neither this nor permits. */
  #retries;
  /** @type {HedgePermits | undefined} */
  #permits;
  #body;
  #size; // of the body
  #heartbeat;
  #isPoll;
  #interval; // between heartbeats
  #activeAt = 0; // when an attempt last started alone, or received a heartbeat or a part of a successful response
  #hedges = 0;
  /** @type {HTTPClient | undefined} */
  #client;
  /** @type {{error: unknown} | undefined} ends the request unchanged, as when the token could not be read */
  #exception;
  #wake = () => {};
  /** @type {APIResponse | MosaikError | undefined} the outcome of all attempts */
  #outcome;
  /** @type {APIResponse | undefined} the outcome, unless an attempt in flight has applied the write */
  #duplicate;

  /** @param {Cluster} cluster @param {APIRequest} request @param {number} deadline */
  constructor(cluster, request, deadline) {
    this.#cluster = cluster;
    this.#request = request;
    const flight = (this.#flight = new Flight(request));
    this.#body = request.json ?? ("body" in request ? encoded(request.body) : undefined);
    this.#size = this.#body?.length ?? 0;
    queryText(request.query ?? {}); // An invalid parameter must not count as a failed attempt.
    this.#heartbeat = request.heartbeat || flight.pinned;
    this.#isPoll = Boolean(this.#heartbeat && request.wait && !flight.pinned);
    this.#interval = heartbeatInterval * (this.#isPoll ? cluster.pollStretch() : 1);
    // A write that cannot be hedged must start at a live server.
    this.#plan = new Plan(cluster, request, deadline, flight.write && !flight.pinned && flight.delivery !== "once");
  }

  /** @returns {Promise<APIResponse>} */
  async run() {
    const { signal, linger = 0, key, affinity, shutdown, admission, isProbe, wait = 0 } = this.#request;
    const flight = this.#flight;
    const plan = this.#plan;
    this.#client = await this.#cluster.client();
    if (flight.pinned || flight.delivery === "replicated")
      flight.key.assign(this.#cluster.slotScope(this.#request.path, flight.pinned));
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
        if (this.#permits?.afterReconnect) {
          await connectionReplaced();
          this.#permits.afterReconnect();
          this.#permits.afterReconnect = undefined;
          continue;
        }
        if (shutdown?.started) lag ??= new LagMeter();
        if (lag) this.#excludeLag(lag.check());
        const now = performance.now();
        if (shutdown) plan.deadline = Math.min(plan.deadline, shutdown.deadline(plan.started + wait));
        const stopAt = signal?.aborted ? plan.started + linger : Infinity;
        if (now >= stopAt || (signal?.aborted && flight.attempts.length === 0)) throw flight.abortError(signal?.reason);
        const stallsAt = shutdown?.stallsAt() ?? Infinity;
        if (now >= stallsAt) throw this.#getRetries().failure();
        const uploadUntil = flight.attempts.at(-1)?.uploadUntil ?? 0;
        const earliest = Math.max(plan.nextAt, uploadUntil);
        const tooLate = earliest > Math.min(flight.retryUntil, plan.deadline - plan.margin);
        const due = plan.final || tooLate ? Infinity : earliest;
        this.#permits?.release();
        const nextAt = now >= due && this.#awaitsToken() ? plan.deadline : due;
        if (now >= nextAt && nextAt === due) {
          if (flight.mayHaveLostKey(wait)) plan.final = true;
          else if (admission?.hasYielded && !isProbe) {
            plan.final = !(await admission.resume(plan.deadline).catch(() => false));
            lag?.skip();
          } else if (flight.attempts.length === 0 || this.#getPermits().makeRoom(now)) this.#start(this.#client);
          continue;
        }
        const until = Math.min(plan.deadline, Math.max(this.#silenceLimit(), uploadUntil));
        if (now >= until || (due === Infinity && flight.attempts.length === 0)) throw this.#getRetries().failure();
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
      if (affinity && signal?.aborted && flight.attempts.length > 0)
        affinity.server = this.#cluster.servers.indexOf(flight.attempts[0].server);
      for (const attempt of flight.attempts.splice(0)) attempt.controller.abort();
      this.#permits?.release();
      if (flight.key !== key) flight.key.release();
      if (admission?.limits.hasQueue()) await connectionReusable();
    }
  }

  #getRetries() {
    return (this.#retries ??= new Retries(this.#cluster, this.#request, this.#flight, this.#plan, this.#getPermits()));
  }

  #getPermits() {
    return (this.#permits ??= new HedgePermits(this.#cluster, this.#request, this.#flight, this.#plan));
  }

  /** Postpone the time limits of the request and of the releases that are queued behind it. @param {number} lag */
  #excludeLag(lag) {
    if (lag === 0) return;
    this.#plan.started += lag;
    this.#plan.deadline += lag;
    this.#request.admission?.restartQueueTimeout();
  }

  /** Report whether the token is being read, and wake the request afterwards. */
  #awaitsToken() {
    const reading = this.#cluster.token.refresh();
    reading?.catch((error) => (this.#exception = { error })).then(() => this.#wake());
    return reading !== undefined;
  }

  /** @param {HTTPClient} client */
  #start(client) {
    const { servers, link } = this.#cluster;
    const flight = this.#flight;
    const plan = this.#plan;
    const server = servers[plan.index];
    if (!flight.pinned) plan.index = (plan.index + 1) % servers.length;
    if (flight.attempts.length >= maxInFlight) flight.abandon(flight.attempts[1]); // The first has had the most time.
    const started = performance.now();
    if (flight.attempts.length > 0) {
      this.#hedges++;
      link.quickBody = smallBody;
    } else {
      this.#activeAt = started;
    }
    flight.count++;
    flight.key.sent = true;
    const large = this.#size > (flight.pinned ? smallBody : link.quickBody);
    if (!flight.mayBeApplied()) flight.keyAge = stopwatch();
    plan.nextAt = started + this.#allowedSilence(server);
    const headers = this.#headers();
    const pin = headers["Mosaik-Server"] ?? "";
    const attempt = {
      server,
      controller: new AbortController(),
      started,
      pin,
      token: this.#cluster.token.value,
      first: flight.count === 1,
      uploadUntil: large ? started + link.allowance() + this.#size / minRate : 0,
      downloaded: 0,
    };
    flight.attempts.push(attempt);
    const exchange = this.#exchange(client, attempt, headers).finally(() => this.#wake());
    if (large) {
      const ended = new AbortController();
      exchange.finally(() => ended.abort());
      const send = this.#sendProbe.bind(this);
      probeUpload(this.#cluster, attempt, this.#uploadTime(), ended.signal, send).then(() => this.#wake());
    }
  }

  /**
   * Send a probe, and report whether its first attempt has won, which counts as progress of the upload.
   * @param {Attempt} upload @param {APIRequest} probe
   */
  async #sendProbe(upload, probe) {
    const { admission } = this.#request;
    const attempts = new Attempts(this.#cluster, { ...probe, admission, isProbe: true }, upload.uploadUntil);
    // If an error persists, the next attempt of the upload reports it.
    const response = await attempts.run().catch(() => undefined);
    if (!response?.attempt.first) return false;
    this.#plan.transferred(upload, this.#size);
    return true;
  }

  #headers() {
    const { key, pinned } = this.#flight;
    const headers = { ...this.#request.headers };
    if (this.#cluster.token.value) headers.Authorization = "Bearer " + this.#cluster.token.value;
    if (this.#heartbeat) headers["Mosaik-Heartbeat"] = durationText(this.#interval);
    if (this.#body !== undefined) {
      headers["Content-Type"] = "application/json";
      headers["Mosaik-Values"] = "json";
    }
    const where = key.inSlot ? "slot" : "replicated";
    if (key.text) headers["Idempotency-Key"] = key.text;
    // If the server is not known yet, its rejection identifies it.
    if (pinned) headers["Mosaik-Server"] = this.#plan.pin || "unknown";
    else if (key.text) Object.assign(headers, { "Mosaik-Server": "any", "Mosaik-Idempotency": where });
    return headers;
  }

  /** Return how long the attempts in flight may be silent before another one starts. @param {Server} server */
  #allowedSilence(server) {
    const { delivery, pinned } = this.#flight;
    if (delivery === "once" || (pinned && !server.balanced)) return Infinity;
    const doublings = pinned ? this.#hedges : Math.max(this.#hedges - fastHedges, 0);
    const base = Math.max(this.#cluster.link.hedgeDelay(), this.#request.hedgeAfter ?? 0);
    const delay = Math.max(Math.min(base * 2 ** doublings, maxHedgeInterval), base);
    return delay + (this.#heartbeat ? this.#interval : (this.#request.wait ?? 0)) + this.#uploadTime();
  }

  /**
   * Restart the allowed silence, because a TLS handshake has advanced. A second handshake would only slow it down.
   * @param {Attempt} attempt
   */
  #postponeHedge(attempt) {
    if (!this.#flight.attempts.includes(attempt)) return;
    this.#plan.nextAt = Math.max(this.#plan.nextAt, performance.now() + this.#allowedSilence(attempt.server));
  }

  #uploadTime() {
    return this.#size / 1000;
  }

  /** Return when a pinned request gives up its silent server, so that the program can continue at another. */
  #silenceLimit() {
    const watched = this.#flight.pinned && this.#heartbeat && this.#cluster.hasAlternatives();
    if (!watched || this.#flight.attempts.length === 0) return Infinity;
    return this.#activeAt + heartbeatInterval + maxSilence + this.#cluster.link.allowance() + this.#uploadTime();
  }

  /**
   * Report whether a response gives the first sample of the round trip, although the server may have waited. A server
   * that accepts heartbeats defers its response after one interval, so any further delay is the link's.
   * @param {Attempt} attempt @param {HTTPResponse} http
   */
  #revealsSlowLink(attempt, http) {
    if (this.#cluster.link.roundTrip() || this.#request.stream) return false;
    const wasPrompt = http.header("mosaik-heartbeat") !== "" && http.header("mosaik-deferred") === "";
    return wasPrompt && performance.now() > attempt.started + this.#interval;
  }

  /**
   * Send one attempt and record its result. It does nothing further once the attempt has been abandoned.
   * @param {HTTPClient} client @param {Attempt} attempt @param {Record<string, string>} headers
   */
  async #exchange(client, attempt, headers) {
    const { method, path, query, stream, wait, serverTimeout } = this.#request;
    const { server, controller } = attempt;
    const flight = this.#flight;
    const plan = this.#plan;
    const left = Math.max(plan.deadline - plan.margin - attempt.started, 1);
    const timeout = serverTimeout ? { timeout: Math.min(serverTimeout, left) } : {};
    let http, result;
    try {
      const url = server.url + path + queryText({ ...query, ...timeout });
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
      if (isForFramework(e) && (attempt.first || !flight.write)) return void (this.#exception = { error: e });
      if (isUntrusted(e)) this.#client = await this.#cluster.reloadCA();
      if (!flight.attempts.includes(attempt)) return;
      return this.#getRetries().connectionFailed(attempt, e, isUntrusted(e) && this.#client === client);
    }
    if (this.#outcome || !flight.attempts.includes(attempt)) return;
    flight.attempts.splice(flight.attempts.indexOf(attempt), 1);
    const responder = http.header("mosaik-server");
    server.id = responder || server.id;
    if ((!wait && (result.status < 300 || result.status === 404)) || this.#revealsSlowLink(attempt, http))
      this.#cluster.link.record(attempt.started, this.#size, attempt.downloaded);
    else if (stream && result.status === 200) this.#cluster.link.recordWait(attempt.started);
    if (result.status >= 300) {
      this.#outcome = this.#getRetries().rejected(attempt, responder, result);
      return;
    }
    this.#cluster.reached.add(this.#request);
    this.#cluster.token.accepted = true;
    this.#cluster.prefetch.whenIdle();
    this.#cluster.prefer(server);
    const response = { value: result.body, http, attempt, repeated: flight.mayBeApplied() };
    if (flight.attempts.length > 0 && mayBeDuplicate(this.#request) && result.body?.duplicate) {
      this.#duplicate = response;
      plan.finish(duplicateWait);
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
    const flight = this.#flight;
    const plan = this.#plan;
    const decoder = new TextDecoder();
    for (let text = ""; ;) {
      const part = await http.read();
      if (!part) return text + decoder.decode();
      text += decoder.decode(part, { stream: true });
      if (text.length > maxResponseLength) throw new Error(`the response exceeds ${maxResponseLength} characters`);
      if (text.length > smallBody) attempt.downloaded = text.length;
      if (http.status !== 200 || !flight.attempts.includes(attempt) || mayBeDuplicate(this.#request)) continue;
      for (const other of flight.attempts.filter((a) => a !== attempt && a.downloaded <= attempt.downloaded))
        flight.abandon(other);
      this.#hedges = 0;
      this.#activeAt = performance.now();
      plan.nextAt = this.#activeAt + this.#allowedSilence(attempt.server);
      // A lost packet must not restart a long download.
      if (attempt.downloaded) {
        plan.nextAt += Math.min(this.#activeAt - attempt.started, maxSilence);
        this.#request.onProgress?.(text);
      }
      attempt.uploadUntil = 0;
      plan.transferred(attempt, this.#size);
    }
  }
}
