// The renewal of leases, and locks.

import { examinable, hasCode, isInterruption, isTemporary, MosaikError, rejectUnknownOptions } from "./errors.mjs";
import { WriteKey } from "./keys.mjs";
import { onAbort, unlessAborted } from "./signals.mjs";
import { Backoff, sleep, stopwatch } from "./timing.mjs";
/** @import { APIRequest } from "./request.mjs" */
/** @import { Transport } from "./transport.mjs" */

const maxOutageDelay = 250; // between two requests, each of which has its own backoff; a longer one would delay a stop
const leaseSafeFraction = 0.9; // fraction of a lease after which it counts as lost; the rest gives the program time to stop
// The default reason of a signal is a new DOMException, which takes a twentieth of the CPU time of a brief lock.
const renewalsStopped = Object.assign(new Error("the lease is no longer renewed"), { name: "AbortError" });

/**
 * @typedef {object} HeldLock
 * @property {number | bigint} token a fencing token, greater than all earlier tokens: the protected resource should
 *   reject lower tokens
 * @property {AbortSignal} signal aborted when another process may hold the lock
 *
 * @typedef {object} LockOptions
 * @property {number} [wait] limits the wait for the lock: 0 means not to wait, and the default is no limit
 * @property {number} [lease] 30 s by default. If this program crashes, the lock is free 2 s after the lease expires.
 * @property {AbortSignal} [signal] cancels the wait. Once it is aborted, the release waits at most 2 s for a quorum.
 */

/** @param {string} message @param {unknown} [cause] */
const lostError = (message, cause) => new MosaikError(0, { code: "aborted", message, effect: "unknown" }, cause);

/**
 * A job, a lock or a function call that this process holds under a lease, which it renews. The lease is counted from
 * the request that obtained or renewed it, because the response can be delayed indefinitely.
 */
export class Claim {
  #transport;
  #path;
  #age;
  #query;
  #extendWait;
  #lost = new AbortController();
  #stopped = new AbortController();
  /** @type {Promise<unknown> | undefined} */
  #running;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #starting;
  /** @type {((reason: unknown) => void) | undefined} */
  #onLost;

  /**
   * @param {Transport} transport @param {string} path the parent of the grant's ID
   * @param {{id: string, lease_ms: number, extend_wait_ms?: number}} grant
   * @param {() => number} age the greatest possible age of the lease
   * @param {boolean} [fixed] renewals do not state the duration
   */
  constructor(transport, path, grant, age, fixed = false) {
    this.#transport = transport;
    this.#path = `${path}/${grant.id}`;
    this.#age = age;
    this.#query = fixed ? {} : { lease: grant.lease_ms };
    this.#extendWait = grant.extend_wait_ms ?? 0;
    this.duration = grant.lease_ms;
  }

  /** The path of the lease, relative to the API's root. */
  get path() {
    return this.#path;
  }

  /** The signal that is aborted before another process can get the claim. regain replaces it. */
  get signal() {
    return this.#lost.signal;
  }

  /** Send a request about the claim, such as "done". @param {string} action @param {Partial<APIRequest>} [request] */
  ask(action, request) {
    return this.#transport.ask({ lane: "release", ...request, method: "POST", path: `${this.#path}/${action}` });
  }

  /**
   * Stop the renewals, and release a lock. After an interruption, this does not wait through an outage.
   * @param {boolean} interrupted @param {AbortSignal} [signal] interrupts the release
   */
  async release(interrupted, signal) {
    await this.stopRenewing();
    const key = new WriteKey(); // With another key, a repetition would report that the lock was lost.
    try {
      if (!interrupted && !signal?.aborted) {
        try {
          return await this.ask("release", { key, signal });
        } catch (e) {
          if (!signal?.aborted) throw e;
        }
      }
      return await this.#transport.cleanUp({ method: "POST", path: this.#path + "/release", key });
    } finally {
      key.release();
    }
  }

  /** Renew the lease if a renewal is due, as after a long wait. Throw if the work must not start. */
  async confirm() {
    if (this.#age() < this.duration / 3) return;
    await this.#renew(Math.min(this.duration, this.#transport.timeout)).catch(async (e) => {
      // Let the replacement start. The response is always "aborted".
      if (e._body?.superseded) await this.ask("return").catch(() => {});
      throw lostError(`the lease could not be renewed: ${e.message}`, e);
    });
    if (this.#left() <= 0)
      throw lostError(`renewing the lease of ${this.duration} ms took too long: use a longer lease`);
  }

  /**
   * Send a repeatable request about the claim until a server responds.
   * @param {string} action @param {Record<string, any>} query @param {AbortSignal} [signal]
   */
  askThroughOutages(action, query, signal) {
    const ask = () => this.ask(action, { query, delivery: "repeatable", signal });
    return unlessAborted(this.#throughOutages(ask), signal);
  }

  /**
   * If the lease has expired, wait until it is renewed. Throw if the server rejects the renewal. This is only valid for a
   * cursor, whose renewal proves that no other reader has held it in the meantime.
   */
  async regain() {
    while (this.signal.aborted || this.#left() <= 0) {
      await this.#throughOutages(() => this.#renew(this.#transport.timeout)).catch((e) => {
        this.#lost.abort(e);
        throw e;
      });
      if (this.signal.aborted) this.#lost = new AbortController();
    }
  }

  /** @param {() => Promise<unknown>} request */
  async #throughOutages(request) {
    for (const backoff = new Backoff(); ;) {
      try {
        return await request();
      } catch (e) {
        if (!isTemporary(e) || this.#stopped.signal.aborted || this.#transport.hasStalled()) throw e;
        const delay = backoff.delay(/** @type {Error} */ (e).message);
        await sleep(Math.min(delay, maxOutageDelay), this.#stopped.signal);
      }
    }
  }

  /** Start the renewals. onLost is called when the signal is aborted. @param {(reason: unknown) => void} [onLost] */
  startRenewing(onLost) {
    this.#onLost = onLost;
    // Most jobs end before anything is due. They then cost only this timer, because Node.js creates signals on demand.
    const start = () => {
      if (onLost) onAbort(this.signal, () => onLost(this.signal.reason));
      this.#running = Promise.all([this.#watch(), this.#renewLoop()]);
    };
    this.#starting = setTimeout(start, Math.max(Math.min(this.duration / 3 - this.#age(), 100), 0));
  }

  async stopRenewing() {
    clearTimeout(this.#starting);
    // A pool has no other requests that wait for the signal.
    if (this.#running || !this.#onLost) this.#stopped.abort(renewalsStopped);
    await this.#running;
  }

  #left() {
    return this.duration * leaseSafeFraction - this.#age();
  }

  /** @param {number} timeout @param {number} [wait] how long the server may wait to combine renewals */
  async #renew(timeout, wait = 0) {
    const age = stopwatch();
    const limits = { timeout, wait, signal: this.#stopped.signal };
    await this.ask("extend", {
      query: { ...this.#query, wait },
      delivery: "repeatable",
      lane: "renewal",
      ...limits,
    });
    this.#age = age;
  }

  async #watch() {
    const { signal } = this.#stopped;
    while (!signal.aborted) {
      const left = this.#left();
      if (left <= 0) this.#lost.abort(lostError("the lease was not renewed in time"));
      await sleep(Math.min(left > 0 ? left : this.duration / 10, 1000), signal);
    }
  }

  async #renewLoop() {
    const { signal } = this.#stopped;
    for (let wait = this.duration / 3 - this.#age(); ;) {
      await sleep(wait, signal);
      if (signal.aborted) return;
      try {
        await this.#renew(Math.max(this.#left(), this.duration / 3), this.#extendWait);
        wait = this.duration / 3 - this.#age();
      } catch (e) {
        if (signal.aborted) return;
        if (!isTemporary(e) || this.#left() <= 0) this.#lost.abort(e); // regain may have renewed the lease.
        const superseded = e instanceof MosaikError && e._body.superseded; // The replacement waits for this worker.
        if (hasCode(e, "aborted", "not_found") && !superseded) return;
        // The server may still hold the lease, and the program may still be working.
        wait = superseded ? this.duration / 3 : Math.min(this.duration / 10, 2000);
      }
    }
  }
}

/**
 * Acquire the lock, cursor or entry at a path, call run while holding it, and release it. See Network.lock.
 * @template T
 * @param {Transport} transport @param {string} name for messages @param {string} path
 * @param {Record<string, string>} query @param {LockOptions | undefined} options
 * @param {(claim: Claim, grant: any) => Promise<T> | T} run
 * @param {{body: any}} [entry] the value of an ephemeral entry @returns {Promise<T>}
 */
export async function withLease(transport, name, path, query, options, run, entry) {
  const { wait = Infinity, lease = 30_000, signal, ...unknown } = options ?? {};
  rejectUnknownOptions("lock", unknown);
  const { claim, grant } = await acquire(transport, path, { ...query, lease }, performance.now() + wait, signal, entry);
  claim.startRenewing();
  let result;
  try {
    result = await run(claim, grant);
  } catch (e) {
    await releaseLease(claim, name, isInterruption(examinable(e)), signal).catch((problem) =>
      console.warn(problem.message),
    );
    throw e;
  }
  await releaseLease(claim, name, false, signal);
  return result;
}

/**
 * @param {Transport} transport @param {string} path @param {Record<string, any>} query @param {number} until
 * @param {AbortSignal} [signal] @param {{body: any}} [entry]
 */
async function acquire(transport, path, query, until, signal, entry) {
  const action = entry ? "/ephemeral" : "/acquire";
  const release = (/** @type {{id: string}} */ { id }) =>
    transport.cleanUp({ method: "POST", path: `${path}/leases/${id}/release` });
  for (;;) {
    const { grant, age } = await transport.claim(path + action, query, until, release, signal, entry);
    const claim = new Claim(transport, path + "/leases", grant, age);
    try {
      await unlessAborted(claim.confirm(), signal);
      return { claim, grant };
    } catch (e) {
      await claim.release(true).catch(() => {});
      signal?.throwIfAborted();
      if (performance.now() >= until) throw e;
    }
  }
}

/**
 * Release a lease, and throw if it was lost or could not be released.
 * @param {Claim} claim @param {string} name @param {boolean} interrupted @param {AbortSignal} [signal]
 */
async function releaseLease(claim, name, interrupted, signal) {
  const failure = await claim.release(interrupted, signal).then(
    () => undefined,
    (e) => e,
  );
  if (claim.signal.aborted || hasCode(failure, "aborted")) {
    throw lostError(`the ${name} was lost: another process may have held it`, claim.signal.reason ?? failure);
  }
  if (!failure) return;
  const message = `the ${name} was not released, and may be lost: ${failure.message}`;
  throw new MosaikError(0, { code: failure.code, message, effect: "unknown" }, failure);
}
