// How long a pool or a cursor that was told to stop waits for servers.

import { LagMeter } from "./timing.mjs";
/** @import { Link } from "./link.mjs" */

const minShutdownTime = 2000; // for each operation, so that jobs can still be released after the grace period
const shutdownMargin = 100; // for the pool to return
const maxStall = 2500; // without progress; it leaves time to return within 3 s

/** Limits the requests and the other operations of a pool or a cursor to its grace period, and ends them in an outage. */
export class Shutdown {
  #link;
  started = false;
  #end = Infinity;
  #handlers = 0; // that are running
  #progressAt = 0;
  #lag = new LagMeter(); // since the latest progress
  /** @type {Set<() => void>} called when a deadline has moved closer */
  listeners = new Set();

  /** @param {Link} link */
  constructor(link) {
    this.#link = link;
  }

  /** @param {number} gracePeriod */
  start(gracePeriod) {
    [this.started, this.#end] = [true, performance.now() + Number(gracePeriod) - shutdownMargin];
    this.progressed();
    for (const listener of this.listeners) listener();
  }

  /** Run a handler. @template T @param {() => T} handler @returns {Promise<Awaited<T>>} */
  async track(handler) {
    this.#handlers++;
    try {
      return await handler();
    } finally {
      this.progressed();
      if (--this.#handlers === 0 && this.started) for (const listener of this.listeners) listener();
    }
  }

  /** Record that a request has succeeded, or that its transfer advances. */
  progressed() {
    if (!this.started) return;
    this.#progressAt = performance.now();
    this.#lag.skip();
  }

  /** Return the deadline that the grace period sets for an operation. @param {number} started */
  deadline(started) {
    return Math.max(this.#end, started + minShutdownTime);
  }

  /** Return when requests stop waiting for servers, unless they make progress until then. */
  stallsAt() {
    if (!this.started || this.#handlers > 0) return Infinity;
    this.#progressAt += this.#lag.check();
    return this.#progressAt + maxStall + this.#link.allowance();
  }
}
