// The attempts of a request that are in flight, and whether any attempt may have been applied.

import { withUnknownEffect } from "./errors.mjs";
import { WriteKey } from "./keys.mjs";
import { stopwatch } from "./timing.mjs";
/** @import { Server } from "./cluster.mjs" */
/** @import { APIRequest } from "./request.mjs" */

export const maxInFlight = 10; // attempts of one request
const pinnedWindow = 50_000; // how long to retry after a lost response; a busy server keeps a key for only 60 s
const replicatedWindow = 300_000; // the same for a collection, which keeps a key for 10 minutes

/**
 * @typedef {object} Attempt
 * @property {Server} server
 * @property {AbortController} controller closes the connection
 * @property {number} started
 * @property {string} pin the Mosaik-Server header
 * @property {string} token
 * @property {boolean} first
 * @property {number} uploadUntil until when a slow upload can explain its silence
 * @property {number} downloaded how many bytes of a large response have arrived; 0 for a small one
 */

/** Tracks the attempts of one request, so that a write is not applied twice and its error reports its effect. */
export class Flight {
  /** @type {Attempt[]} in flight, the oldest first */
  attempts = [];
  count = 0; // of the attempts that have started
  keyAge = stopwatch(); // since the first attempt that may have been applied
  uncertain = false; // an attempt without a response may have been applied
  retryUntil = Infinity; // no attempt starts later

  /** @param {APIRequest} request */
  constructor(request) {
    this.write = request.method !== "GET";
    this.delivery = this.write ? (request.delivery ?? "replicated") : "repeatable";
    this.pinned = this.delivery === "pinned";
    this.key = request.key && this.delivery === "replicated" ? request.key : new WriteKey();
  }

  mayBeApplied() {
    return this.uncertain || this.attempts.length > 0;
  }

  /** Report whether a pinned request can still move to another server. */
  canRepin() {
    return this.pinned && !this.mayBeApplied();
  }

  /**
   * Report whether another attempt could apply the write twice, as after this process was frozen or suspended.
   * @param {number} wait
   */
  mayHaveLostKey(wait) {
    return this.key.text !== "" && this.mayBeApplied() && this.keyAge() > this.#keyWindow() + wait;
  }

  /**
   * Return the exception for an aborted signal. The client's own signals have reasons that say nothing about this
   * write.
   * @param {unknown} reason
   */
  abortError(reason) {
    return this.write && this.mayBeApplied() ? withUnknownEffect(reason) : reason;
  }

  /** @param {Attempt} attempt @param {boolean} [sent] */
  abandon(attempt, sent = true) {
    this.attempts.splice(this.attempts.indexOf(attempt), 1);
    attempt.controller.abort();
    if (sent && attempt.pin !== "unknown") this.responseLost();
  }

  abandonAll() {
    for (const attempt of [...this.attempts]) this.abandon(attempt);
  }

  /** Record that an attempt may have been applied. Retries must then end before the servers forget the key. */
  responseLost() {
    if (!this.write || this.uncertain) return;
    this.uncertain = this.key.uncertain = true;
    this.retryUntil = performance.now() + this.#keyWindow();
  }

  #keyWindow() {
    return this.pinned ? pinnedWindow : replicatedWindow;
  }
}
