// Limits the requests in flight, and thus the sockets.
//
// Without a limit, a burst of calls delays its own responses, so the client takes the servers for silent and sends even
// more. The clients of the same servers share the limits, because a program may connect for each request.

import { MosaikError } from "./errors.mjs";
import { onAbort } from "./signals.mjs";
import { watchdog } from "./timing.mjs";

const maxCallsPerCollection = 200; // leaves room for other collections while one is busy or has no quorum
const maxCalls = 256;
const maxPinnedCalls = 1000; // for each function or stream; a shared limit would block the calls that a handler makes
const maxHedges = 64; // beyond the first of each request
const maxQueued = 1 << 17; // calls that wait for any limit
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
  /** @type {Map<string, Semaphore>} by the path of each collection, function or stream that has calls */
  #targets = new Map();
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
    const pinned = delivery === "pinned";
    const target = path.split("/", 2).join("/");
    const own = this.#targets.get(target) ?? new Semaphore(pinned ? maxPinnedCalls : maxCallsPerCollection);
    this.#targets.set(target, own);
    /** @type {Semaphore[]} */
    const held = [];
    try {
      for (const limit of pinned ? [own] : [own, this.#calls]) {
        if (!limit.tryAcquire()) await this.#wait(limit, until, signal);
        held.push(limit);
      }
      return await send();
    } finally {
      for (const limit of held) limit.release();
      if (own.isIdle() && this.#targets.get(target) === own) this.#targets.delete(target);
    }
  }

  /** @param {Semaphore} limit @param {number} until @param {AbortSignal} [signal] */
  async #wait(limit, until, signal) {
    signal?.throwIfAborted();
    if (this.#queued >= maxQueued) throw notSent();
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
