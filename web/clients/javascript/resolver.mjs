// The last addresses of each HTTPS host, which Node.js uses while the name server is down. Browsers hide name resolution.

import { builtin, environment } from "./platform.mjs";
/** @import { HTTPClient, HTTPRequest } from "./platform.mjs" */

const slowLookup = 200; // after which requests use the last addresses; less than the hedge delay
const lookupInterval = 1000; // the minimum time between two lookups of a host
const maxResolvers = 4096;
const prefetchIdleTime = 20; // without a new request after a response
const maxPrefetchDelay = 1000; // after the first request

/**
 * Resolves one host in the background. The HTTP client resolves it again for its connections, because a dispatcher that
 * the program owns accepts no lookup function.
 */
class Resolver {
  #enabled;
  #host;
  /** @type {string[]} of the latest lookup that succeeded, because no failure proves that the name is gone; the first is tried next */
  #addresses = [];
  #failed = false; // the latest lookup has failed
  #inProgress = false;
  #started = -Infinity; // of the latest lookup
  #finishedOrSlow = Promise.resolve(); // the latest lookup

  /** @param {string} root the URL of the API */
  constructor(root) {
    const { process, document } = /** @type {any} */ (globalThis);
    const { hostname, protocol } = new URL(root);
    const isNode = !document && Boolean(process?.versions?.node);
    const isAddress = /^(\[.*|[\d.]+)$/.test(hostname);
    // Another host may have an old address now, so only a server that must prove its name can be reached there.
    const verifiesHost = protocol === "https:" && environment("NODE_TLS_REJECT_UNAUTHORIZED") !== "0";
    this.#host = hostname;
    this.#enabled = isNode && !isAddress && verifiesHost;
  }

  /** Start a lookup, unless one is recent or in progress. The promise is never rejected. */
  async refresh() {
    if (!this.#enabled || this.#inProgress || performance.now() < this.#started + lookupInterval) return;
    [this.#inProgress, this.#started] = [true, performance.now()];
    let finish = () => {};
    this.#finishedOrSlow = new Promise((resolve) => (finish = resolve));
    const timer = setTimeout(finish, slowLookup);
    try {
      /** @type {{address: string}[]} */
      const found = await builtin("util").promisify(builtin("dns").lookup)(this.#host, { all: true });
      [this.#addresses, this.#failed] = [found.map(({ address }) => address), false];
    } catch {
      this.#failed = true;
    }
    this.#inProgress = false;
    clearTimeout(timer);
    finish();
  }

  /**
   * Send a request to the host, or to one of its last addresses if the name server seems to be down.
   * @param {HTTPClient} client @param {string} url @param {HTTPRequest} request
   */
  async send(client, url, request) {
    this.refresh();
    // The name server may have recovered since the last failure, and the name may have changed in the meantime.
    if (this.#failed && this.#addresses.length > 0) await this.#finishedOrSlow;
    const down = this.#failed || (this.#inProgress && performance.now() > this.#started + slowLookup);
    const [address] = this.#addresses;
    if (!down || !address) return client(url, request);
    try {
      return await client(url, { ...request, address });
    } catch (e) {
      if (this.#addresses[0] === address) this.#addresses = [...this.#addresses.slice(1), address];
      throw e;
    }
  }
}

/** @type {Map<string, Resolver>} by the URL of a server; clients share them, because a program may connect for each request */
const resolvers = new Map();

/** Return the resolver for the URL of a server. @param {string} url */
export function resolverOf(url) {
  let resolver = resolvers.get(url);
  if (!resolver) {
    if (resolvers.size >= maxResolvers) resolvers.clear();
    resolvers.set(url, (resolver = new Resolver(url)));
  }
  return resolver;
}

/**
 * Resolves the servers of a client once, because the name server may be down by the time that they are needed. A lookup
 * in progress keeps Node.js alive, so unreferenced timers delay the lookups until a short script has exited.
 */
export class Prefetch {
  /** @type {{url: string}[] | undefined} those that remain to be resolved; undefined before the first request */
  #servers;
  /** @type {any} */
  #idleTimer;

  /** Record the start of a request. @param {{url: string}[]} servers */
  postpone(servers) {
    clearTimeout(this.#idleTimer);
    if (!this.#servers) this.#schedule(maxPrefetchDelay);
    this.#servers ??= servers;
  }

  /** Record a response. The lookups start unless another request follows. */
  whenIdle() {
    clearTimeout(this.#idleTimer);
    if (this.#servers?.length) this.#idleTimer = this.#schedule(prefetchIdleTime);
  }

  /** @param {number} delay */
  #schedule(delay) {
    /** @type {any} */
    const timer = setTimeout(() => {
      for (const { url } of this.#servers ?? []) resolverOf(url).refresh();
      this.#servers = [];
    }, delay);
    timer.unref?.();
    return timer;
  }
}
