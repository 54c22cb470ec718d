// Limits the requests in flight, and thus the sockets.
//
// Without a limit, a burst of calls delays its own responses, so the client takes the servers for silent and sends even
// more. The clients of the same servers share the limits, because a program may connect for each request.

import { MosaikError } from "./errors.mjs";
import { onAbort } from "./signals.mjs";
import { watchdog } from "./timing.mjs";

const maxHedges = 64; // beyond the free attempts of each request
const maxQueued = 1 << 17; // calls that wait for any limit
const maxSharedLimits = 4096;

/** A semaphore that serves its waiters in order. */
class Semaphore {
  #used = 0;
  #size;
  /** @type {Set<(granted: boolean) => void>} */
  #waiting = new Set();
  #oldest = this.#waiting.values(); // A new iterator would have to skip the deleted waiters.

  /** @param {number} size */
  constructor(size) {
    this.#size = size;
  }

  isIdle() {
    return this.#used === 0;
  }

  hasQueue() {
    return this.#waiting.size > 0;
  }

  tryAcquire() {
    if (this.#used === this.#size) return false;
    this.#used++;
    return true;
  }

  /**
   * Wait after tryAcquire has failed, and return a function that cancels the wait.
   * @param {(granted: boolean) => void} granted is called when the caller holds a unit, or is dismissed
   */
  enqueue(granted) {
    this.#waiting.add(granted);
    return () => void this.#waiting.delete(granted);
  }

  release() {
    if (this.#waiting.size === 0) return void this.#used--;
    this.#wakeOldest(true);
  }

  /** Wake the first waiters without a unit. @param {number} count */
  dismiss(count) {
    for (let n = Math.min(count, this.#waiting.size); n > 0; n--) this.#wakeOldest(false);
  }

  /** @param {boolean} granted */
  #wakeOldest(granted) {
    const wake = /** @type {(granted: boolean) => void} */ (this.#oldest.next().value);
    this.#waiting.delete(wake);
    wake(granted);
  }
}

/** A place within a limit, or in its queue. It can be requested again after its release. */
export class Permit {
  granted = false;
  /** @type {(() => void) | undefined} is called when a queued permit is granted or dismissed */
  onWake;
  #limits;
  #size;
  /** @type {Semaphore | undefined} while the permit is granted or queued */
  #semaphore;
  /** @type {(() => void) | undefined} */
  #leaveQueue;

  /** @param {Limits} limits @param {string} name of the limit @param {number} size of the limit */
  constructor(limits, name, size) {
    this.#limits = limits;
    this.name = name;
    this.#size = size;
  }

  /** Grant the permit or add it to the queue, and return whether it is granted. A repetition is harmless. */
  request() {
    if (this.#semaphore) return this.granted;
    const { inUse } = this.#limits;
    this.#semaphore = inUse.get(this.name);
    if (!this.#semaphore) inUse.set(this.name, (this.#semaphore = new Semaphore(this.#size)));
    this.granted = this.#semaphore.tryAcquire();
    if (this.granted) return true;
    this.#leaveQueue = this.#semaphore.enqueue((granted) => {
      this.granted = granted;
      if (!granted) this.#semaphore = undefined;
      this.onWake?.();
    });
    return false;
  }

  /** Grant the permit if one is free, and return whether it was. */
  tryAcquire() {
    if (!this.request()) this.release();
    return this.granted;
  }

  /** Report whether permits of the same limit are queued. */
  hasQueue() {
    return Boolean(this.#semaphore?.hasQueue());
  }

  /** Pass the permit on to the next call, or remove it from the queue. A repetition is harmless. */
  release() {
    const semaphore = this.#semaphore;
    if (!semaphore) return;
    if (this.granted) semaphore.release();
    else this.#leaveQueue?.();
    this.granted = false;
    this.#semaphore = this.#leaveQueue = undefined;
    if (semaphore.isIdle()) this.#limits.inUse.delete(this.name);
  }
}

/** The limits for one list of servers. */
export class Limits {
  hedges = new Semaphore(maxHedges);
  /** @type {Map<string, Semaphore>} by name */
  inUse = new Map();
  releasesRestartedAt = -Infinity; // when the timeouts of the queued releases last restarted
  #queued = 0; // calls and waiters
  #queuedCalls = 0;

  /** Report whether calls are queued. */
  hasBacklog() {
    return this.#queuedCalls > 0;
  }

  /** Report whether calls or waiters are queued. */
  hasQueue() {
    return this.#queued > 0;
  }

  /**
   * Wait until one of the requested permits is granted or dismissed, the time "until" has come, or the signal is aborted.
   * @param {Permit[]} permits @param {number} until @param {AbortSignal} [signal] @param {boolean} [isCall]
   */
  async wait(permits, until, signal, isCall = false) {
    if (signal?.aborted || permits.some((permit) => permit.granted)) return;
    if (this.#queued >= maxQueued) throw notSent();
    this.#queued++;
    this.#queuedCalls += Number(isCall);
    await awaitPermits(permits, until, signal);
    this.#queued--;
    this.#queuedCalls -= Number(isCall);
  }
}

/**
 * Wait like Limits.wait for permits that are queued, but without counting as a queued request.
 * @param {Permit[]} permits @param {number} until @param {AbortSignal} [signal]
 */
export async function awaitPermits(permits, until, signal) {
  let [stopTimer, forget] = [() => {}, () => {}];
  await new Promise((resolve) => {
    const wake = () => resolve(undefined);
    for (const permit of permits) permit.onWake = wake;
    [stopTimer, forget] = [watchdog(until - performance.now(), wake), onAbort(signal, wake)];
  });
  stopTimer();
  forget();
}

export function notSent() {
  const message = "not sent: the call has waited behind too many others; the servers are down or cannot keep up";
  return new MosaikError(0, { code: "unavailable", message, effect: "none" });
}

/** @type {Map<string, Limits>} */
const sharedLimits = new Map();

/** Return the limits for the URLs of a client's servers, in any order. @param {string[]} urls */
export function limitsOf(urls) {
  const key = [...urls].sort().join(" ");
  let limits = sharedLimits.get(key);
  if (!limits) {
    if (sharedLimits.size >= maxSharedLimits) sharedLimits.clear();
    sharedLimits.set(key, (limits = new Limits()));
  }
  return limits;
}
