// Bounds the connections of the calls that wait for a lock, a job or a result.
//
// A long poll occupies a connection, so only a fixed number of waiters poll. The others form a line for each object, and only
// the first of a line sends requests. It gets a spare poll, so that the waiters of one object cannot crowd out other objects.
// While there is none, it checks its object with requests that do not wait.
//
// A queue or a result can serve many waiters at once. So when a waiter of a line is served, the next ones check too.

import { Permit } from "./limits.mjs";
/** @import { Lane } from "./admission.mjs" */
/** @import { Limits } from "./limits.mjs" */

const maxLongPolls = 200;
const maxSparePolls = 16; // for locks and for other objects each, because a check cannot acquire a lock that has waiters
const spareTurn = 2000; // how long a spare poll waits while other objects need one
const maxCheckers = 200; // that are between two checks at a time, which bounds the rate of all checks
const wakeBatch = 8; // waiters that check after one was served, so that a line of 1,000 is served in four round trips
const minCheckInterval = 10;
const maxCheckInterval = 300;

/** The wait of one call until the time "until". The owner must call close. */
export class Wait {
  #limits;
  #exclusive;
  #until;
  #signal;
  #place; // in the line of the subject
  #poll;
  #spare;
  #checkingSince = Infinity; // the first of the consecutive checks
  #beyondLimit = false; // the latest request was a check or a spare poll

  /**
   * @param {Limits} limits @param {string} subject identifies the lock, the queue or the job
   * @param {boolean} exclusive it serves one waiter at a time @param {number} until @param {AbortSignal} [signal]
   */
  constructor(limits, subject, exclusive, until, signal) {
    this.#exclusive = exclusive;
    this.#limits = limits;
    this.#until = until;
    this.#signal = signal;
    this.#place = new Permit(limits, "waiters for " + subject, 1);
    this.#poll = new Permit(limits, "polls", maxLongPolls);
    this.#spare = new Permit(limits, exclusive ? "spare polls for locks" : "spare polls", maxSparePolls);
  }

  /**
   * Wait for the next turn, and return the lane of its request and how long that may wait at the server.
   * @param {number} longest
   * @param {boolean} [skipLine] the last poll has kept a place among the waiters of a lock, or it may have been granted,
   *   and the waiters in the line may need that grant
   * @returns {Promise<{lane: Lane, wait: number}>}
   */
  async nextPoll(longest, skipLine = false) {
    this.#poll.release();
    if (this.#checkingSince < Infinity) await this.#pause();
    else this.#spare.release();
    if (this.#remaining() > 0 && !skipLine && !this.#place.request())
      await this.#limits.wait([this.#place], this.#until, this.#signal);
    this.#signal?.throwIfAborted();
    this.#beyondLimit = !this.#poll.tryAcquire();
    if (!(this.#beyondLimit && this.#place.granted)) {
      this.#leaveLine();
      return this.#beyondLimit
        ? { lane: "check", wait: 0 }
        : { lane: "poll", wait: Math.min(this.#remaining(), longest) };
    }
    if (!this.#spare.request()) {
      this.#checkingSince = Math.min(this.#checkingSince, performance.now());
      return { lane: "check", wait: 0 };
    }
    this.#checkingSince = Infinity;
    return { lane: "poll", wait: Math.min(this.#remaining(), longest, this.#spare.hasQueue() ? spareTurn : Infinity) };
  }

  /** Release the permits. A repetition is harmless. */
  close() {
    const wasServed = this.#remaining() > 0 && !this.#signal?.aborted;
    if (wasServed && this.#beyondLimit && !this.#exclusive)
      this.#limits.inUse.get(this.#place.name)?.dismiss(wakeBatch);
    this.#beyondLimit = false;
    this.#poll.release();
    this.#leaveLine();
  }

  /** Wait until the next check is due, or until the spare poll is granted. */
  async #pause() {
    const checker = new Permit(this.#limits, "checkers", maxCheckers);
    try {
      if (!checker.request()) await this.#limits.wait([checker, this.#spare], this.#until, this.#signal);
      // The interval grows with the wait, so that a lock which is held briefly is not idle for long.
      const now = performance.now();
      const interval = Math.min(minCheckInterval + (now - this.#checkingSince) / 2, maxCheckInterval);
      await this.#limits.wait([this.#spare], Math.min(now + interval, this.#until), this.#signal);
    } finally {
      checker.release();
    }
  }

  #remaining() {
    return Math.max(this.#until - performance.now(), 0);
  }

  #leaveLine() {
    this.#checkingSince = Infinity;
    this.#spare.release();
    this.#place.release();
  }
}
