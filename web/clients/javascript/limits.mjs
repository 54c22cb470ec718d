// Limits the requests in flight, and thus the sockets.
//
// Without a limit, a burst of calls delays its own responses, so the client takes the servers for silent and sends even
// more. The clients of the same servers share the limits, because a program may connect for each request.

import { MosaikError } from "./errors.mjs";
import { onAbort } from "./signals.mjs";
import { watchdog } from "./timing.mjs";

const maxCallsPerCollection = 256; // leaves room for other collections while one is busy or has no quorum
const maxCalls = 320;
const maxPinnedCalls = 1000; // as in a server; they can wait long for another program, so they have their own limit
const maxHedges = 64;
const maxQueued = 1 << 17; // calls that wait for one limit
const minCallTime = 3000; // includes a failover; a call that started with less time could end with an unknown effect
const maxSharedLimits = 4096;

/** A semaphore that serves its waiters in order. */
export class Semaphore {
  #used = 0;
  #size;
  /** @type {Set<() => void>} */
  #waiting = new Set();
  #oldest = this.#waiting.values(); // A new iterator would have to skip the deleted waiters.

  /** @param {number} size */
  constructor(size) {
    this.#size = size;
  }

  isIdle() {
    return this.#used === 0;
  }

  waiting() {
    return this.#waiting.size;
  }

  tryAcquire() {
    if (this.#used === this.#size) return false;
    this.#used++;
    return true;
  }

  /**
   * Wait after tryAcquire has failed, and return a function that cancels the wait.
   * @param {() => void} granted is called when the caller holds a unit
   */
  enqueue(granted) {
    this.#waiting.add(granted);
    return () => void this.#waiting.delete(granted);
  }

  release() {
    if (this.#waiting.size === 0) return void this.#used--;
    const granted = /** @type {() => void} */ (this.#oldest.next().value);
    this.#waiting.delete(granted);
    granted();
  }
}

/** The limits for one list of servers. */
export class Limits {
  hedges = new Semaphore(maxHedges);
  #calls = new Semaphore(maxCalls);
  #pinned = new Semaphore(maxPinnedCalls);
  /** @type {Map<string, Semaphore>} by the path of each collection that has calls */
  #collections = new Map();
  #queued = 0;

  /** Report whether calls are waiting. */
  hasBacklog() {
    return this.#queued > 0;
  }

  /**
   * Call send when the limits allow it. Throw without calling it if that takes too long, or when the signal is aborted.
   * @template T
   * @param {{path: string, delivery?: string, signal?: AbortSignal}} request @param {number} deadline
   * @param {() => Promise<T>} send
   */
  async run({ path, delivery, signal }, deadline, send) {
    const until = deadline - Math.min(minCallTime, (deadline - performance.now()) / 2);
    const collection = path.split("/", 2).join("/");
    /** @type {Semaphore[]} */
    const held = [];
    try {
      for (const limit of delivery === "pinned" ? [this.#pinned] : [this.#limitOf(collection), this.#calls]) {
        if (!limit.tryAcquire()) await this.#wait(limit, until, signal);
        held.push(limit);
      }
      return await send();
    } finally {
      for (const limit of held) limit.release();
      if (this.#collections.get(collection)?.isIdle()) this.#collections.delete(collection);
    }
  }

  /** @param {string} collection */
  #limitOf(collection) {
    let limit = this.#collections.get(collection);
    if (!limit) this.#collections.set(collection, (limit = new Semaphore(maxCallsPerCollection)));
    return limit;
  }

  /** @param {Semaphore} limit @param {number} until @param {AbortSignal} [signal] */
  async #wait(limit, until, signal) {
    signal?.throwIfAborted();
    if (limit.waiting() >= maxQueued) throw notSent();
    let [stopTimer, forget] = [() => {}, () => {}];
    this.#queued++;
    const granted = await new Promise((resolve) => {
      const cancel = limit.enqueue(() => resolve(true));
      const giveUp = () => {
        cancel();
        resolve(false);
      };
      [stopTimer, forget] = [watchdog(until - performance.now(), giveUp), onAbort(signal, giveUp)];
    });
    this.#queued--;
    stopTimer();
    forget();
    if (granted && performance.now() < until) return;
    if (granted) limit.release(); // The event loop was too busy to run the timer.
    signal?.throwIfAborted();
    throw notSent();
  }
}

function notSent() {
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

/** The hedges that one request may have in flight, which are its attempts other than the oldest. */
export class HedgeAllowance {
  #hedges;
  #onGranted;
  #held = 0;
  /** @type {(() => void) | undefined} */
  #cancelWait;

  /** @param {Semaphore} hedges @param {() => void} onGranted is called at the end of a wait */
  constructor(hedges, onGranted) {
    this.#hedges = hedges;
    this.#onGranted = onGranted;
  }

  /** Report whether the request may have count hedges, which is at most one more than it has. @param {number} count */
  allows(count) {
    if (this.#held < count && this.#hedges.tryAcquire()) this.#held++;
    if (this.#held < count) return false;
    this.keep(count);
    return true;
  }

  /** Release all hedges, and wait for one behind the other requests. */
  wait() {
    if (this.#cancelWait) return;
    this.#cancelWait = this.#hedges.enqueue(() => {
      this.#cancelWait = undefined;
      this.#held++;
      this.#onGranted();
    });
    for (let held = this.#held; held > 0; held--) {
      this.#held--;
      this.#hedges.release();
    }
  }

  /** Stop waiting, and release the hedges beyond count. @param {number} count */
  keep(count) {
    this.#cancelWait?.();
    this.#cancelWait = undefined;
    for (; this.#held > Math.max(count, 0); this.#held--) this.#hedges.release();
  }
}
