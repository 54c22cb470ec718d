// Limits the hedges of a request, so that many silent requests do not exhaust the descriptors of the process.

import { maxInFlight } from "./flight.mjs";
/** @import { Cluster } from "./cluster.mjs" */
/** @import { MosaikError } from "./errors.mjs" */
/** @import { Flight } from "./flight.mjs" */
/** @import { Plan } from "./plan.mjs" */
/** @import { APIRequest } from "./request.mjs" */

export const maxHedgeInterval = 2000;

/** The permits of the attempts that a request has in flight beyond those which its admission covers. */
export class HedgePermits {
  /** @type {(() => void) | undefined} continues the request once the connections of its abandoned attempts are free */
  afterReconnect;
  #cluster;
  #request;
  #flight;
  #plan;
  #permits = 0;
  #replaceAfter = maxHedgeInterval; // the age at which a silent attempt ends if permits are scarce

  /** @param {Cluster} cluster @param {APIRequest} request @param {Flight} flight @param {Plan} plan */
  constructor(cluster, request, flight, plan) {
    this.#cluster = cluster;
    this.#request = request;
    this.#flight = flight;
    this.#plan = plan;
  }

  /**
   * Get a permit for another attempt, or replace the latest of the attempts that need none. Return false if the attempt
   * must wait, because that one may only be slow, or until its connection is free.
   * @param {number} now
   */
  makeRoom(now) {
    const { admission } = this.#request;
    const count = this.#flight.attempts.length;
    if (!admission || count < admission.freeAttempts || count >= maxInFlight) return true;
    if (admission.limits.hedges.tryAcquire()) {
      this.#permits++;
      return true;
    }
    const replaced = this.#flight.attempts[admission.freeAttempts - 1];
    if (now < replaced.started + this.#replaceAfter) {
      this.#plan.nextAt = now + this.#cluster.link.hedgeDelay();
      return false;
    }
    this.#replaceAfter *= 2;
    this.#flight.abandon(replaced);
    this.afterReconnect = () => {};
    return false;
  }

  /** Keep only the permits that the attempts in flight need. */
  release() {
    const { admission } = this.#request;
    if (!admission) return;
    const needed = Math.max(this.#flight.attempts.length - admission.freeAttempts, 0);
    for (; this.#permits > needed; this.#permits--) admission.limits.hedges.release();
  }

  /**
   * Yield the permits, because a server has responded that the request must wait for room or for a quorum. Another
   * attempt may still succeed, so it ends only if it has been silent for long and other calls are queued.
   * @param {MosaikError} error
   */
  letOthersPass(error) {
    const { admission, isProbe } = this.#request;
    if (!admission?.mayYield || isProbe || this.#plan.final) return;
    const needsRoom = error.status === 429;
    if (this.#flight.attempts.length > 0) {
      const isSilent = performance.now() >= this.#flight.attempts[0].started + this.#replaceAfter;
      if (!(isSilent && admission.limits.hasBacklog())) return;
      this.#replaceAfter *= 2;
      this.#flight.abandonAll();
      this.afterReconnect = () => admission.yieldPermits(needsRoom);
    } else {
      admission.yieldPermits(needsRoom);
    }
    // A burst that changed servers as a whole would leave its connections idle at each, and fetch keeps them.
    if (needsRoom && !this.#flight.pinned) this.#plan.index = Math.floor(Math.random() * this.#cluster.servers.length);
  }
}
