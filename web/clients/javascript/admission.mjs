// Which limits a request counts against. docs/decisions/0055-limits-of-http-clients.md adds up their connections.

import { notSent, Permit } from "./limits.mjs";
/** @import { Limits } from "./limits.mjs" */

const maxCallsPerCollection = 200; // less than maxCalls, so that a slow collection does not block the others
const maxCalls = 256;
const maxRoomWaiters = 32; // for each collection; the retries of more would keep the program too busy to empty its queue
const maxStaleReads = 200;
const maxRenewals = 100;
const maxReleases = 64; // separate, so that a burst of them costs no holder its lease
const maxPinnedCalls = 1000; // for each function or stream; a shared limit would block the calls that a handler makes
const minCallTime = 3000; // includes a failover; a call that started with less time could end with an unknown effect

/**
 * @typedef {"call" | "check" | "stale" | "pinned" | "renewal" | "release" | "poll" | "none"} Lane A class of requests that do
 *   not wait for the requests of other classes. "call": reads and writes that need a quorum. "check": a poll that does not
 *   wait; it counts as a call, even in a pool. "stale": reads that need no quorum. "pinned": function calls and publishing.
 *   "renewal": requests that extend a lease. "release": requests that end a lease or commit a batch.
 *   "poll": a Wait has its permit. "none": no limit applies.
 */

/** @param {Limits} limits @param {Lane} lane @param {string} target */
function permitsOf(limits, lane, target) {
  switch (lane) {
    case "call":
    case "check":
      return [new Permit(limits, target, maxCallsPerCollection), new Permit(limits, "calls", maxCalls)];
    case "stale":
      return [new Permit(limits, "stale reads", maxStaleReads)];
    case "pinned":
      return [new Permit(limits, target, maxPinnedCalls)];
    case "renewal":
      return [new Permit(limits, "renewals", maxRenewals)];
    case "release":
      return [new Permit(limits, "releases", maxReleases)];
    default:
      return [];
  }
}

/** The permits of one request. The owner must call release, even after an error. */
export class Admission {
  hasYielded = false;
  #lane;
  #target;
  #signal;
  #permits;
  #margin = 0; // before the deadline, in which the request does not leave a queue

  /** @param {Limits} limits @param {Lane} lane @param {string} path @param {AbortSignal} [signal] */
  constructor(limits, lane, path, signal) {
    this.limits = limits;
    this.#lane = lane;
    this.#target = path.split("/", 2).join("/");
    this.#signal = signal;
    this.#permits = permitsOf(limits, lane, this.#target);
    this.mayYield = lane !== "pinned" && lane !== "poll";
    // Attempts in flight without a hedge permit. With two, a request can always fail over at once, but a second attempt of
    // each poll, renewal and release would take too many descriptors.
    this.freeAttempts = lane === "poll" || lane === "renewal" || lane === "release" ? 1 : 2;
  }

  /**
   * Wait for the permits, and return the deadline. Throw if that takes too long, or when the signal is aborted.
   *
   * A release has a short timeout, so that an outage does not delay an interruption. That timeout restarts while the requests
   * ahead of it get responses or the program delays them. Otherwise a program that cancels many holders would leave locks held.
   * @param {number} start @param {number} timeout @returns {number | Promise<number>}
   */
  enter(start, timeout) {
    this.#margin = this.#lane === "release" ? 0 : Math.min(minCallTime, timeout / 2);
    return this.#permits.every((permit) => permit.request()) ? start + timeout : this.#queue(start + timeout, timeout);
  }

  /** @param {number} deadline @param {number} timeout */
  async #queue(deadline, timeout) {
    for (;;) {
      const granted = await this.#acquire(deadline - this.#margin);
      this.#signal?.throwIfAborted();
      if (this.#lane === "release") deadline = Math.max(deadline, this.limits.releasesRestartedAt + timeout);
      if (granted) return deadline;
      if (performance.now() >= deadline - this.#margin) throw notSent();
    }
  }

  /** Give the queued releases more time, because this request has got a final response or was delayed by the program. */
  restartQueueTimeout() {
    if (this.#lane === "release") this.limits.releasesRestartedAt = performance.now();
  }

  /**
   * Let other calls pass, because this one must wait for room or for a quorum. It has no attempt in flight.
   *
   * It then counts against a limit of the calls that wait for the same thing, which bounds their request rate.
   * @param {boolean} isFull
   */
  yieldPermits(isFull) {
    const [first, shared] = [this.#permits[0], this.#permits[this.#permits.length - 1]];
    const name = `${shared.name} that wait for ${isFull ? "room" : "a quorum"} in ${this.#target}`;
    const size = isFull ? maxRoomWaiters : maxCallsPerCollection;
    const retry = first.name === name ? first : new Permit(this.limits, name, size);
    for (const permit of this.#permits) if (permit !== retry) permit.release();
    [this.#permits, this.hasYielded] = [[retry, shared], true];
  }

  /**
   * Wait for the permits of the next attempt. Return false if that takes too long, or when the signal is aborted.
   * @param {number} deadline
   */
  resume(deadline) {
    this.hasYielded = false;
    return this.#acquire(deadline - this.#margin);
  }

  release() {
    for (const permit of this.#permits) permit.release();
  }

  /** Wait for the permits in their order, and return whether all were granted in time. @param {number} until */
  async #acquire(until) {
    for (const permit of this.#permits) {
      if (permit.request()) continue;
      await this.limits.wait([permit], until, this.#signal, true);
      // The event loop may have been too busy to run the timer.
      if (!permit.granted || performance.now() >= until) return false;
    }
    return true;
  }
}
