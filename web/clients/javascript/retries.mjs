// Decides what follows a failed attempt: a retry, a failover, or the end of the request.

import { isFull, isMissing, isTemporary, mayBeOutage, MosaikError } from "./errors.mjs";
import { neverSent } from "./platform.mjs";
import { MustPinError } from "./request.mjs";
import { noResponse } from "./responses.mjs";
import { SpaceSearch } from "./space.mjs";
import { Backoff } from "./timing.mjs";
/** @import { Cluster, Server } from "./cluster.mjs" */
/** @import { Attempt, Flight } from "./flight.mjs" */
/** @import { HedgePermits } from "./hedges.mjs" */
/** @import { Plan } from "./plan.mjs" */
/** @import { APIRequest } from "./request.mjs" */
/** @import { ParsedResponse } from "./responses.mjs" */

const maxRejections = 20; // by other servers, after which a write concludes that the server it is pinned to is gone
const maxSlotRejections = 8; // after which a write concludes that no server accepts its slot
const settleTime = 2500; // how long a failed write waits for its other attempts, which may still succeed

/** Remembers the failures of one request, and changes its plan after each. */
export class Retries {
  #cluster;
  #request;
  #flight;
  #plan;
  #permits;
  #backoff;
  #space;
  /** @type {Set<Server>} servers whose certificates are invalid */
  #untrusted = new Set();
  /** @type {MosaikError | undefined} of the latest attempt */
  #error;
  #rejections = 0; // by servers to which the write is not pinned
  #slotRejections = 0;
  #mustPin = false;
  #reauthenticated = false;

  /**
   * @param {Cluster} cluster @param {APIRequest} request @param {Flight} flight @param {Plan} plan
   * @param {HedgePermits} permits
   */
  constructor(cluster, request, flight, plan, permits) {
    this.#cluster = cluster;
    this.#request = request;
    this.#flight = flight;
    this.#plan = plan;
    this.#permits = permits;
    this.#backoff = new Backoff(cluster.servers.length);
    this.#space = new SpaceSearch(cluster);
  }

  /**
   * Decide what follows an attempt that has ended without a response.
   * @param {Attempt} attempt @param {unknown} cause
   * @param {boolean} untrusted the certificate is invalid, and the next attempt trusts the same certificate authorities
   */
  connectionFailed(attempt, cause, untrusted) {
    const { server } = attempt;
    this.#flight.abandon(attempt, !neverSent(cause));
    if (untrusted && this.#untrusted.add(server).size === this.#cluster.servers.length) this.#plan.final = true;
    this.#retry(noResponse(server, cause));
  }

  /**
   * Decide what follows an error response. Return its error if that is the outcome of all attempts.
   * @param {Attempt} attempt @param {string} responder @param {ParsedResponse} response
   * @returns {MosaikError | undefined}
   */
  rejected({ server, pin, token }, responder, response) {
    const flight = this.#flight;
    const plan = this.#plan;
    const error = this.#responseError(response);
    const recorded = response.replicated;
    if (flight.key.inSlot && error.field === "Mosaik-Idempotency")
      return void this.#slotRejected(server, error, recorded);
    if (flight.pinned && error.status === 409 && error.effect === "unknown" && responder && responder !== pin) {
      return void this.#misdirected(server, responder, error);
    }
    if (error.effect === "unknown") flight.responseLost();
    if (error.status === 401 && this.#cluster.token.reject(token)) {
      error._body.renewable = this.#cluster.token.accepted; // The next token may not have been issued yet.
      if (error.effect === "none" && !this.#reauthenticated) {
        [this.#reauthenticated, this.#error, plan.nextAt] = [true, error, performance.now()];
        if (this.#request.stream && this.#request.affinity) plan.index = this.#cluster.servers.indexOf(server);
        return;
      }
    }
    // The server that a request is pinned to would only replay its error, but a proxy's error does not come from it.
    const repeatable = !flight.pinned || !error._body.code || (error.effect === "none" && error.status !== 504);
    // After a 401, the server continues the request, and keeps the result for an attempt with a valid token.
    if (isTemporary(error) && error.effect !== "applied" && (repeatable || error.status === 401)) {
      this.#retry(error);
      return void this.#permits.letOthersPass(error);
    }
    error._body.replicated = recorded;
    if (isFull(error) && !recorded) {
      this.#space.recordFull(server);
      if (this.#space.mayFindSpace(flight)) return void this.#retry(error);
    }
    this.#cluster.prefer(server);
    if (recorded || error.effect === "applied" || !flight.write) return error;
    this.#mustPin = error._body.pin === true;
    this.#finish(error);
  }

  /** Schedule another attempt after a temporary failure. @param {MosaikError} error */
  #retry(error) {
    const flight = this.#flight;
    const plan = this.#plan;
    if (plan.final && this.#error) return;
    if (error.status && flight.attempts.length === 0) plan.revokeExtension();
    // The response names the cause of the outage, unlike a server that is down.
    if (!error.status && this.#error?.status === 507) error = this.#error;
    this.#error = error;
    plan.final ||=
      flight.delivery === "once" && (flight.mayBeApplied() || flight.count >= this.#cluster.servers.length);
    if (flight.canRepin()) plan.pinNextServer();
    plan.nextAt = Math.min(plan.nextAt, performance.now() + this.#backoff.delay(error.message));
  }

  /** Abandon all attempts, and return the exception for the request. */
  failure() {
    const flight = this.#flight;
    const plan = this.#plan;
    let error = this.#error;
    if (!error || (flight.attempts.length > 0 && !plan.final && !error.status)) {
      error = noResponse(flight.attempts[0]?.server ?? this.#cluster.servers[plan.index], new Error("timed out"));
      this.#cluster.respondedAt = -Infinity;
    }
    flight.abandonAll();
    if (this.#mustPin && !flight.uncertain) return new MustPinError();
    error.effect = flight.uncertain ? "unknown" : "none"; // A response describes only its own attempt.
    return error;
  }

  /** Return the error of a response, and record whether it found the collection. @param {ParsedResponse} response */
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
   * Continue without the slot if that is safe.
   * @param {Server} server @param {MosaikError} error @param {boolean} [spent] no attempt with the slot can take effect
   */
  #slotRejected(server, error, spent) {
    const flight = this.#flight;
    this.#slotRejections++; // A load balancer may have hidden an attempt, so one rejection proves nothing.
    const exhausted = this.#slotRejections >= maxSlotRejections;
    if (!spent) flight.key.discardSlot();
    if (!spent && (flight.key.uncertain || flight.mayBeApplied())) {
      // The attempts in flight may also be rejected, which proves that none was applied.
      if (!flight.key.uncertain && !flight.uncertain) return;
      flight.responseLost();
      const message = `${server.url} cannot tell whether the write was applied: ${error.message}`;
      const failure = new MosaikError(0, { code: "unavailable", message });
      if (!exhausted) return this.#retry(failure);
      flight.key.uncertain = false; // The caller decides whether to repeat the write.
      return this.#finish(failure);
    }
    if (spent || exhausted) {
      // Their responses would not reflect the attempts without the slot.
      for (const attempt of flight.attempts.splice(0)) attempt.controller.abort();
      flight.key.leaveSlot(flight.pinned);
    }
    this.#plan.repeatAt(server);
  }

  /**
   * Handle a write that another server has rejected without applying it.
   * @param {Server} server @param {string} responder @param {MosaikError} error
   */
  #misdirected(server, responder, error) {
    const flight = this.#flight;
    const plan = this.#plan;
    this.#rejections++;
    if (this.#rejections > 1 && !flight.uncertain) server.balanced = true; // A restart explains only one rejection.
    if (this.#rejections >= maxRejections) return this.#finish(error);
    // Behind a load balancer, switching on every rejection could chase the rotation forever.
    if (flight.canRepin() && (!server.balanced || !plan.pin || this.#rejections % 5 === 0)) plan.pin = responder;
    // If no time is left for another attempt, the reason of the previous server explains the failure.
    if (!this.#request.serverTimeout || this.#error?.status !== 503) this.#error = error;
    plan.nextAt = performance.now();
  }

  /** Make the error final, unless an attempt in flight succeeds. @param {MosaikError} error */
  #finish(error) {
    this.#error = error;
    this.#plan.finish(settleTime);
  }
}
