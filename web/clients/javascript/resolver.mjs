// The last addresses of each host, which Node.js uses while the name server is down. Browsers hide name resolution.

import { importBuiltin, neverSent } from "./platform.mjs";
/** @import { HTTPClient, HTTPRequest, HTTPResponse } from "./platform.mjs" */

const slowLookup = 200; // after which requests use the last addresses; less than the hedge delay
const lookupInterval = 1000; // the minimum time between two lookups of a host
const maxAboutLength = 1 << 16; // characters
const maxResolvers = 4096;
const prefetchIdleTime = 20; // without a new request after a response
const maxPrefetchDelay = 1000; // after the first request

/**
 * @typedef {{name?: string, askAt?: number}} KnownNetwork The network that a list of servers has named last. While the name
 *   is unknown, askAt is the earliest time at which a read asks for it.
 */

/** A host cannot be resolved, and its last address has not shown that it still belongs to the same network. */
export class UnverifiedAddressError extends Error {
  status = 0; // of the response to api/about
}

/**
 * Resolves one host in the background. The HTTP client resolves it again for its connections, because a dispatcher that
 * the program owns accepts no lookup function.
 */
class Resolver {
  #root;
  #host;
  /** @type {string[]} of the latest lookup that succeeded, because no failure proves that the name is gone; the first is tried next */
  #addresses = [];
  #confirmedAt = -Infinity; // when a lookup or its server has shown that the first address is still right
  #failed = false; // the latest lookup has failed
  #inProgress = false;
  #started = -Infinity; // of the latest lookup
  #finishedOrSlow = Promise.resolve(); // the latest lookup

  /** @param {string} root the URL of the API */
  constructor(root) {
    const { process, document } = /** @type {any} */ (globalThis);
    this.#root = root;
    this.#host = new URL(root).hostname;
    this.enabled = !document && Boolean(process?.versions?.node) && !/^(\[.*|[\d.]+)$/.test(this.#host);
  }

  /** Start a lookup, unless one is recent or in progress. The promise is never rejected. */
  async refresh() {
    if (!this.enabled || this.#inProgress || performance.now() < this.#started + lookupInterval) return;
    [this.#inProgress, this.#started] = [true, performance.now()];
    let finish = () => {};
    this.#finishedOrSlow = new Promise((resolve) => (finish = resolve));
    const timer = setTimeout(finish, slowLookup);
    try {
      const [dns, util] = await Promise.all([importBuiltin("dns"), importBuiltin("util")]);
      /** @type {{address: string}[]} */
      const found = await util.promisify((dns.default ?? dns).lookup)(this.#host, { all: true });
      [this.#addresses, this.#failed] = [found.map(({ address }) => address), false];
      this.#confirmedAt = performance.now();
    } catch {
      if (!this.#failed) this.#confirmedAt = -Infinity;
      this.#failed = true;
    }
    this.#inProgress = false;
    clearTimeout(timer);
    finish();
  }

  /**
   * Send a request to the host, or to one of its last addresses if the name server seems to be down.
   * @param {HTTPClient} client @param {KnownNetwork} network @param {string} url @param {HTTPRequest} request
   */
  async send(client, network, url, request) {
    this.refresh();
    // The name server may have recovered since the last failure, and the name may have changed in the meantime.
    if (this.#failed && this.#addresses.length > 0) await this.#finishedOrSlow;
    const down = this.#failed || (this.#inProgress && performance.now() > this.#started + slowLookup);
    const [address] = this.#addresses;
    if (!down || !address || !network.name) return client(url, request);
    try {
      // A dispatcher hides its connections, so a confirmation lasts as long as the result of a lookup does.
      if (performance.now() > this.#confirmedAt + lookupInterval) await this.#verify(client, network, address, request);
      return await client(url, { ...request, address });
    } catch (e) {
      if (this.#addresses[0] === address) this.#addresses = [...this.#addresses.slice(1), address];
      this.#confirmedAt = -Infinity;
      throw e;
    }
  }

  /**
   * Throw unless the server at an address names the known network.
   * @param {HTTPClient} client @param {KnownNetwork} network @param {string} address
   * @param {HTTPRequest} request has the token and the signal
   */
  async #verify(client, network, address, { headers: { Authorization }, signal }) {
    let [status, reason] = [0, ""];
    try {
      /** @type {Record<string, string>} */
      const headers = Authorization ? { Authorization } : {};
      const response = await client(this.#root + "about", { method: "GET", headers, body: undefined, signal, address });
      status = response.status;
      const name = await networkOf(response);
      if (name === network.name) {
        if (this.#addresses[0] === address) this.#confirmedAt = performance.now();
        return;
      }
      reason = name ? `belongs to the network "${name}"` : `has responded with the status ${status}`;
    } catch (e) {
      if (neverSent(e)) throw e;
      reason = `has not named its network: ${/** @type {any} */ (e)?.message}`;
    }
    const message = `${this.#host} cannot be resolved, and its last address ${reason}`;
    throw Object.assign(new UnverifiedAddressError(message), { status });
  }
}

/** Return the network that a response to api/about names. @param {HTTPResponse} response @returns {Promise<unknown>} */
async function networkOf(response) {
  const decoder = new TextDecoder();
  let text = "";
  for (let part; text.length <= maxAboutLength && (part = await response.read());)
    text += decoder.decode(part, { stream: true });
  return response.status === 200 ? JSON.parse(text).network : undefined;
}

/** @type {Map<string, KnownNetwork>} by the URLs of a client; clients share them, like the resolvers */
const knownNetworks = new Map();

/** Return the network of a list of servers, in any order. @param {string[]} urls */
export function knownNetwork(urls) {
  const key = [...urls].sort().join(" ");
  let network = knownNetworks.get(key);
  if (!network) {
    if (knownNetworks.size >= maxResolvers) knownNetworks.clear();
    knownNetworks.set(key, (network = {}));
  }
  return network;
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
