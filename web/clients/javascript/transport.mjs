// Sends requests with the protocol that the servers support, and polls for jobs and locks.

import { Attempts, MustPinError } from "./attempts.mjs";
import { encoded } from "./encoding.mjs";
import { hasCode, invalid, isTemporary, MosaikError } from "./errors.mjs";
import { WriteKey } from "./keys.mjs";
import { useStep } from "./steps.mjs";
import { Backoff, Shutdown, sleep, stopwatch } from "./timing.mjs";
/** @import { APIRequest, APIResponse } from "./attempts.mjs" */
/** @import { Cluster } from "./cluster.mjs" */
/** @import { StepUses } from "./steps.mjs" */

/** @typedef {Record<string, string>} ItemQuery */
/** @typedef {(url: string, path: string) => (() => void) | undefined} Reserve may reject a write, or return what undoes the reservation */

export const maxWait = 25_000; // how long a single request waits; proxies close idle requests after 30 or 60 s
const probeInterval = 60_000; // after which a client checks whether an earlier release has been upgraded
const minWithdrawTimeout = 2000;

/** Sends the requests of one client. */
export class Transport {
  /** @param {Cluster} cluster @param {boolean} [strictSteps] applies to the jobs and cursors that the transport claims */
  constructor(cluster, strictSteps = false) {
    this.cluster = cluster;
    this.strictSteps = strictSteps;
    this.timeout = cluster.timeout;
    this.isStep = false;
    /** @type {Record<string, string>} */
    this.claimHeaders = {};
  }

  /** Return the timeout of each request that releases a grant after an interruption. */
  withdrawTimeout() {
    return minWithdrawTimeout + this.cluster.link.allowance();
  }

  /** Send a request, and return the decoded body of its response. @param {APIRequest} request @returns {Promise<any>} */
  async ask(request) {
    return (await this.send(request)).value;
  }

  /** Send a request, and retry it after temporary failures. @param {APIRequest} request @returns {Promise<APIResponse>} */
  async send(request) {
    const start = performance.now();
    const deadline = start + (request.timeout ?? this.timeout);
    const json = "body" in request ? encoded(request.body) : undefined; // The value may change while the call waits.
    if (request.urgent || request.stream) return this.#send({ ...request, json }, deadline);
    const { limits } = this.cluster;
    const { callTimeout = 0 } = request;
    return limits.run(request, callTimeout > 0 ? start + callTimeout : deadline, () => {
      const queued = Math.floor(performance.now() - start);
      const query = callTimeout > queued ? { ...request.query, timeout: callTimeout - queued } : request.query;
      return this.#send({ ...request, query, json, hedges: limits.hedges }, deadline);
    });
  }

  /** @param {APIRequest} request @param {number} deadline @returns {Promise<APIResponse>} */
  async #send(request, deadline) {
    const { cluster } = this;
    const now = performance.now();
    const probeDeadline = Math.min(deadline, now + this.timeout);
    await this.#checkPath(request, probeDeadline);
    const repeatable = request.method === "GET" || request.delivery === "repeatable";
    if (now >= cluster.probeAt && (request.heartbeat || !repeatable)) await this.#probe(request, probeDeadline);
    if (repeatable) return new Attempts(cluster, request, deadline).run();
    if ((request.delivery ?? "replicated") === "replicated") {
      try {
        if (!cluster.legacy) return await new Attempts(cluster, request, deadline).run();
      } catch (e) {
        if (!(e instanceof MustPinError)) throw e;
      }
      request = { ...request, delivery: "pinned" };
    }
    // This request cannot fail over once it is sent, so it must start at a server that is alive.
    const stale = !cluster.hasFreshResponse();
    if (stale && (cluster.hasAlternatives() || request.delivery === "once"))
      request = { ...request, affinity: { server: await this.#probe(request, probeDeadline) } };
    return new Attempts(cluster, request, deadline).run();
  }

  /**
   * Find a server that responds, learn its features, and return its index. During a burst, it may not become the current one.
   * @param {APIRequest} request @param {number} deadline
   */
  async #probe({ signal, shutdown, hedges }, deadline) {
    const { cluster } = this;
    const probe = { method: "GET", path: "about", signal, shutdown, hedges };
    const { value, attempt } = await new Attempts(cluster, probe, deadline).run();
    cluster.legacy = !value.features?.includes("replicated-idempotency");
    cluster.slots = Boolean(value.features?.includes("slots"));
    cluster.probeAt = cluster.slots ? Infinity : performance.now() + probeInterval;
    return cluster.servers.indexOf(attempt.server);
  }

  /**
   * Throw if fetch or a proxy would change which collection or function the path addresses.
   * @param {APIRequest} request @param {number} deadline
   */
  async #checkPath({ path, signal, hedges }, deadline) {
    const { cluster } = this;
    const segments = path.split("/");
    if (segments.includes(".") || segments.includes(".."))
      throw invalid("name", `a URL cannot contain the name in ${path}`);
    if (cluster.keepsPaths || !(path.includes("%2F") || segments.includes(""))) return;
    try {
      // This path does not exist. If a proxy decodes it, the server finds a route and rejects the request.
      await new Attempts(
        cluster,
        { method: "GET", path: "maps%2Fprobe", query: { limit: "0" }, signal, hedges },
        deadline,
      ).run();
    } catch (e) {
      if (!(e instanceof MosaikError) || (e.status !== 404 && e.field !== "limit")) throw e;
      cluster.keepsPaths = e.status === 404;
      if (cluster.keepsPaths) return;
    }
    const { url } = cluster.servers[cluster.current];
    const message = `the proxy at ${url} decodes paths, so the name in ${path} would address something else`;
    throw invalid("name", message + "; use a name without slashes, or see docs/operate/proxy.md");
  }

  /**
   * Poll for a job or a lock until the time "until". Return the grant, and the greatest possible age of its lease.
   *
   * If nothing is granted in time, the grant is undefined for a job, and a lock throws "aborted". If the signal is
   * aborted, a grant that was on its way is passed to release.
   *
   * @param {string} path @param {Record<string, any>} query @param {number} until
   * @param {(grant: any) => Promise<unknown>} release @param {AbortSignal} [signal]
   * @param {Pick<APIRequest, "body" | "onProgress">} [content]
   * @returns {Promise<{grant: any, age: () => number}>}
   */
  async claim(path, query, until, release, signal, content) {
    const isTake = path.endsWith("/take"); // Waiting for a lock takes several commands, which a slot cannot identify.
    // All polls have the same key, so a grant to an abandoned attempt is delivered by the next poll.
    let key = new WriteKey(isTake);
    let age = stopwatch();
    const backoff = new Backoff();
    const affinity = {}; // Only the server of an abandoned poll knows about a claim that is not committed yet.
    /** @param {number} wait @returns {APIRequest} */
    const poll = (wait) => ({
      ...content,
      method: "POST",
      path,
      query: { ...query, wait, timeout: 10_000 },
      headers: this.claimHeaders,
      wait: wait || 1,
      heartbeat: true,
      urgent: true,
      key,
      affinity,
    });
    signal?.throwIfAborted();
    // Polls do not wait until one has found the collection, so that a later 404 counts as an outage.
    for (let found = this.cluster.reached.has(poll(0)); ;) {
      try {
        const wait = Math.min(Math.max(until - performance.now(), 0), found ? maxWait * this.cluster.pollStretch() : 0);
        const pollAge = stopwatch(); // No attempt of this poll is sent earlier.
        const grant = await this.ask({ ...poll(wait), timeout: wait + this.timeout, extensible: true, signal });
        if (grant?.waited_ms) {
          const waited = Math.min(grant.waited_ms, pollAge());
          age = () => pollAge() - waited;
        }
        if (grant || performance.now() >= until) {
          key.release();
          return { grant, age };
        }
        found = true;
      } catch (e) {
        found ||= hasCode(e, "aborted");
        // An earlier release withdraws the grant when the connection closes.
        if (signal?.aborted && !this.cluster.legacy) {
          const replay = new Attempts(this.cluster, poll(0), performance.now() + this.withdrawTimeout());
          await replay
            .run()
            .then(({ value }) => value && release(value))
            .catch(() => {});
        }
        signal?.throwIfAborted();
        if (e instanceof MosaikError && e.code === "aborted" && e._body.replicated) {
          key.release(); // The key is used up.
          [key, age] = [new WriteKey(isTake), stopwatch()];
          continue;
        }
        if (performance.now() >= until || !(hasCode(e, "aborted") || isTemporary(e))) throw e;
        if (isTemporary(e)) await sleep(backoff.delay(/** @type {Error} */ (e).message), signal);
      }
    }
  }
}

/** Sends the requests of one pool, which end with its grace period. The number of workers limits them. */
export class PoolTransport extends Transport {
  shutdown = new Shutdown();

  /** @override @param {APIRequest} request */
  send(request) {
    return super.send({ ...request, shutdown: this.shutdown, urgent: true });
  }
}

/** Sends writes that take effect once for a job, an item or a batch. */
export class ItemTransport extends Transport {
  #query;
  #reserve;
  #steps;

  /** @param {Cluster} cluster @param {ItemQuery} query @param {Reserve} [reserve] @param {StepUses} [steps] */
  constructor(cluster, query, reserve, steps) {
    super(cluster);
    this.#reserve = reserve;
    this.#query = query;
    this.#steps = steps;
    this.isStep = "claim" in query;
  }

  /** @override @param {APIRequest} request */
  async send(request) {
    if (request.method === "GET") return super.send(request);
    const send = (/** @type {APIRequest} */ write) =>
      super.send({ ...write, query: { ...write.query, ...this.#query }, delivery: "repeatable" });
    if (this.#steps) return useStep(this.#steps, this.#query, this.cluster.servers[0].url, request, send);
    const release = this.#reserve?.(this.cluster.servers[0].url, request.path);
    try {
      return await send(request);
    } catch (e) {
      release?.();
      throw e;
    }
  }
}
