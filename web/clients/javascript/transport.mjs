// Sends requests, and polls for jobs and locks.

import { Admission } from "./admission.mjs";
import { Attempts } from "./attempts.mjs";
import { encoded, queryText } from "./encoding.mjs";
import { hasCode, invalid, isTemporary, MosaikError, TrimmedError } from "./errors.mjs";
import { WriteKey } from "./keys.mjs";
import { MustPinError } from "./request.mjs";
import { Shutdown } from "./shutdown.mjs";
import { useStep } from "./steps.mjs";
import { Backoff, LagMeter, sleep, stopwatch } from "./timing.mjs";
import { Wait } from "./waits.mjs";
/** @import { Lane } from "./admission.mjs" */
/** @import { Cluster } from "./cluster.mjs" */
/** @import { Existence } from "./existence.mjs" */
/** @import { APIRequest, APIResponse } from "./request.mjs" */
/** @import { StepUses } from "./steps.mjs" */

/** @typedef {Record<string, string>} StepQuery */

export const maxWait = 25_000; // how long a single request waits; proxies close idle requests after 30 or 60 s
// A waiter learns its place among the waiters of a lock when a poll ends, and needs it to fail over. So its first poll is
// short. A brief wait has a single poll, because a place that is not used again blocks the lock for a second.
const placeWait = 250;
const briefWait = 2000;
const minWithdrawTimeout = 2000;
const pollArrivalTime = 100; // by which a poll can reach a server later than a request on another connection

/** @param {APIRequest} request @returns {Lane} */
function laneOf({ lane = "call", stream, delivery, path, query }) {
  if (stream) return "none";
  if (lane !== "call") return lane;
  if (delivery === "pinned") return "pinned";
  const needsNoQuorum = query?.strong === "false" || path === "status";
  return needsNoQuorum ? "stale" : lane;
}

/** Sends the requests of one client. */
export class Transport {
  /** @param {Cluster} cluster */
  constructor(cluster) {
    this.cluster = cluster;
    this.timeout = cluster.timeout;
    this.isStep = false;
    /** @type {Record<string, string>} */
    this.claimHeaders = {};
    /** @type {Existence | undefined} set if the transport serves one run of a cursor or a worker group */
    this.existence = undefined;
  }

  /** Return the timeout of each request that releases a grant after an interruption. */
  withdrawTimeout() {
    return minWithdrawTimeout + this.cluster.link.allowance();
  }

  /** Report whether the sender was told to stop, and has waited long enough for servers. */
  hasStalled() {
    return false;
  }

  /** Send a request, and return the decoded body of its response. @param {APIRequest} request @returns {Promise<any>} */
  async ask(request) {
    return (await this.send(request)).value;
  }

  /** Send a request that ends a lease after an interruption, with a short timeout. @param {APIRequest} request */
  cleanUp(request) {
    return this.ask({ ...request, timeout: this.withdrawTimeout(), lane: "release", lag: new LagMeter() });
  }

  /** Send a request, and retry it after temporary failures. @param {APIRequest} request @returns {Promise<APIResponse>} */
  async send(request) {
    const start = performance.now();
    const { callTimeout = 0, path, signal } = request;
    const [timeout, lane] = [request.timeout ?? this.timeout, laneOf(request)];
    const json = "body" in request ? encoded(request.body) : request.json; // The value may change while the call waits.
    if (lane === "none") return this.#send({ ...request, json }, start + timeout);
    const admission = new Admission(this.cluster.limits, lane, path, signal);
    try {
      let deadline = admission.enter(start, callTimeout > 0 ? callTimeout : timeout);
      if (typeof deadline !== "number") {
        deadline = await deadline;
        request.lag?.skip();
      }
      const queued = Math.floor(performance.now() - start);
      const query = callTimeout > queued ? { ...request.query, timeout: callTimeout - queued } : request.query;
      const response = await this.#send({ ...request, query, json, admission }, Math.max(deadline, start + timeout));
      admission.restartQueueTimeout();
      return response;
    } catch (e) {
      if (e instanceof MosaikError && e.status && !isTemporary(e)) admission.restartQueueTimeout();
      throw e;
    } finally {
      admission.release();
    }
  }

  /** @param {APIRequest} request @param {number} deadline @returns {Promise<APIResponse>} */
  async #send(request, deadline) {
    const { cluster } = this;
    const now = performance.now();
    const probeDeadline = Math.min(deadline, now + this.timeout);
    await this.#checkPath(request, probeDeadline);
    const repeatable = request.method === "GET" || request.delivery === "repeatable";
    if (repeatable) return new Attempts(cluster, request, deadline).run();
    if ((request.delivery ?? "replicated") === "replicated") {
      try {
        return await new Attempts(cluster, request, deadline).run();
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
   * Find a server that responds, and return its index. During a burst, it may not become the current one.
   * @param {APIRequest} request @param {number} deadline
   */
  async #probe({ signal, shutdown, admission, lag }, deadline) {
    const { cluster } = this;
    const probe = { method: "GET", path: "about", signal, shutdown, admission, isProbe: true };
    const { attempt } = await new Attempts(cluster, probe, deadline).run();
    lag?.skip();
    return cluster.servers.indexOf(attempt.server);
  }

  /**
   * Throw if fetch or a proxy would change which collection or function the path addresses.
   * @param {APIRequest} request @param {number} deadline
   */
  async #checkPath({ path, signal, admission }, deadline) {
    const { cluster } = this;
    const segments = path.split("/");
    if (segments.includes(".") || segments.includes(".."))
      throw invalid("name", `a URL cannot contain the name in ${path}`);
    if (cluster.keepsPaths || !(path.includes("%2F") || segments.includes(""))) return;
    try {
      // This path does not exist. If a proxy decodes it, the server finds a route and rejects the request.
      await new Attempts(
        cluster,
        { method: "GET", path: "maps%2Fprobe", query: { limit: "0" }, signal, admission, isProbe: true },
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
   * Return the wait for the lock, the queue or the job that a path and an optional key address.
   * @param {string} path @param {unknown} key @param {number} until @param {AbortSignal} [signal]
   */
  waitFor(path, key, until, signal) {
    const subject = key === undefined ? path : path + queryText({ key });
    const exclusive = !path.endsWith("/take") && !path.endsWith("/status");
    return new Wait(this.cluster.limits, subject, exclusive, until, signal);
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
    const { existence } = this;
    const affinity = {}; // Only the server of an abandoned poll knows about a claim that is not committed yet.
    /** @param {number} wait @param {{keep_place?: boolean, place?: string}} [placement] @returns {APIRequest} */
    const poll = (wait, placement) => ({
      ...content,
      method: "POST",
      path,
      query: { ...query, ...existence?.query(), wait, timeout: 10_000, ...placement },
      headers: this.claimHeaders,
      wait: wait || 1,
      heartbeat: true,
      key,
      affinity,
    });
    /** Release the grant of the key, and report whether a later poll could still get one. */
    const collect = async () => {
      try {
        const grant = await this.cleanUp(poll(0));
        if (grant) await release(grant);
        return !grant;
      } catch (e) {
        // The server reports each loss once.
        if (e instanceof TrimmedError)
          console.warn(`a worker that was stopping has learned of lost items: ${e.message}`);
        return e instanceof MosaikError && e.code === "aborted" && !e._body.replicated; // Otherwise a lease expires.
      }
    };
    signal?.throwIfAborted();
    let polledAt = performance.now();
    const turns = this.waitFor(path, query.key, until, signal);
    let unanswered = false; // the latest poll may have been granted
    const isLock = path.startsWith("locks/") || path.startsWith("keyedlocks/");
    let keepsPlace = false; // the latest poll has announced the next one
    let needsPlace = isLock;
    /** @type {string | undefined} */
    let place; // among the waiters of a lock
    try {
      // Polls do not wait until one has found the collection, so that a later 404 counts as an outage.
      for (let found = this.cluster.reached.has(poll(0)); ;) {
        try {
          let longest = found ? maxWait * this.cluster.pollStretch() : 0;
          if (needsPlace && until - performance.now() > briefWait) longest = Math.min(longest, placeWait);
          const { lane, wait } = await turns.nextPoll(longest, unanswered || keepsPlace);
          keepsPlace = isLock && longest > 0 && wait >= longest;
          const pollAge = stopwatch(); // No attempt of this poll is sent earlier.
          [unanswered, polledAt] = [true, performance.now()];
          const grant = await this.ask({
            ...poll(wait, { keep_place: keepsPlace, place }),
            lane,
            timeout: wait + this.timeout,
            extensible: true,
            signal,
          });
          if (existence) existence.confirmed = true;
          if (grant?.waited_ms) {
            const waited = Math.min(grant.waited_ms, pollAge());
            age = () => pollAge() - waited;
          }
          if (grant || performance.now() >= until) {
            key.release();
            return { grant, age };
          }
          [found, unanswered] = [true, false];
        } catch (e) {
          found ||= hasCode(e, "aborted");
          signal?.throwIfAborted();
          unanswered = !hasCode(e, "aborted") && key.uncertain;
          if (e instanceof MosaikError) place = e._body.place ?? place;
          needsPlace &&= !(keepsPlace && hasCode(e, "aborted"));
          const isBusyOrBehind = hasCode(e, "aborted") || (e instanceof MosaikError && e.status === 410);
          if (existence && isBusyOrBehind) existence.confirmed = true;
          if (e instanceof MosaikError && e.code === "aborted" && e._body.replicated) {
            key.release(); // The key is used up.
            [key, age] = [new WriteKey(isTake), stopwatch()];
            continue;
          }
          if (performance.now() >= until || !(hasCode(e, "aborted") || isTemporary(e))) throw e;
          if (isTemporary(e)) await sleep(backoff.delay(/** @type {Error} */ (e).message), signal);
        }
      }
    } catch (e) {
      turns.close();
      const mayHaveGrant = signal?.aborted && key.sent && (unanswered || key.uncertain);
      if (mayHaveGrant && (await collect())) {
        // The abandoned poll has its own connection, so that request may have passed it.
        await sleep(Math.max(polledAt + pollArrivalTime - performance.now(), 0));
        await collect();
      }
      throw e;
    } finally {
      turns.close();
    }
  }
}

/** Sends the requests of one pool or cursor, which end with its shutdown. Its workers bound them, so only polls have limits. */
export class PoolTransport extends Transport {
  shutdown = new Shutdown(this.cluster.link);

  /** @override @param {APIRequest} request */
  async send(request) {
    const lane = request.lane === "poll" || request.lane === "check" ? request.lane : "none";
    const response = await super.send({ ...request, shutdown: this.shutdown, lane });
    this.shutdown.progressed();
    return response;
  }

  /** @override */
  hasStalled() {
    return performance.now() >= this.shutdown.stallsAt();
  }
}

/** Sends the write of the step that query describes. */
export class StepTransport extends Transport {
  #query;
  #steps;

  /** @param {Cluster} cluster @param {StepQuery} query @param {StepUses} steps */
  constructor(cluster, query, steps) {
    super(cluster);
    this.#query = query;
    this.#steps = steps;
    this.isStep = true;
  }

  /** @override @param {APIRequest} request */
  async send(request) {
    if (request.method === "GET") return super.send(request);
    const query = { ...request.query, ...this.#query };
    const send = () => super.send({ ...request, query, delivery: "repeatable" });
    return useStep(this.#steps, this.#query, this.cluster.servers[0].url, request, send);
  }
}
