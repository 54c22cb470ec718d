// The servers of a client, and what the client has learned about them.

import { Token } from "./credentials.mjs";
import { invalid, rejectUnknownOptions } from "./errors.mjs";
import { limitsOf } from "./limits.mjs";
import { Link } from "./link.mjs";
import { builtin, defaultClient, environment, privateCAClient } from "./platform.mjs";
import { Prefetch } from "./resolver.mjs";
/** @import { HTTPClient } from "./platform.mjs" */
/** @import { APIRequest } from "./request.mjs" */

const maxReached = 1 << 16; // collections that a client remembers; for further ones, a 404 is always final
const freshResponse = 1000; // how long a response shows that its server is alive
const moveAfter = 32; // consecutive responses of other servers, after which a burst leaves its server
const pollsPerStretch = 8;
const maxStretch = 4; // a failover must take less than 3 s
const collectionPrefix = /^(?:maps|sets|lists|cells|onces|queues|locks|keyedlocks|logs)\/[^/]+/;

/**
 * @typedef {object} ConnectOptions
 * @property {string | (() => string | Promise<string>)} [token] a function is called again after a server has rejected
 *   its token; defaults to the token in the URL, then to the file $MOSAIK_WEB_TOKEN_FILE, and then to $MOSAIK_WEB_TOKEN;
 *   an empty token is an error, whatever its source
 * @property {string} [tokenFile] for Node.js: a file whose first token is used; it is read again after a server has
 *   rejected that token
 * @property {number} [timeout] limits each request, including its retries and its wait behind other calls; the default is 30 s, and is extended while
 *   a large request or response is being transferred
 * @property {string} [caFile] for Node.js: a PEM file with the certificate authorities to trust instead of the default
 *   ones; it is read again after a verification error, and defaults to $MOSAIK_WEB_CA_FILE
 *
 * @typedef {object} Server One URL of the API.
 * @property {string} url the API's root, without the token
 * @property {string} id the Mosaik-Server header of the latest response
 * @property {boolean} balanced several server processes respond at this URL
 * @property {number} fullUntil until when writes avoid the server, because its disk or memory was full
 */

/** The configuration and the shared state of all requests. */
export class Cluster {
  link = new Link();
  /** @type {Set<object>} the long polls in progress */
  polls = new Set();
  #caFile;
  #otherResponses = 0; // since the latest response of the current server
  prefetch = new Prefetch();
  /** @type {Promise<HTTPClient> | undefined} */
  #client;
  /** @type {{text: string, client: HTTPClient} | undefined} */
  #ca;

  /** @param {string | string[] | undefined} address @param {ConnectOptions} options */
  constructor(
    address,
    { token, tokenFile = "", timeout, caFile = environment("MOSAIK_WEB_CA_FILE") ?? "", ...unknown },
  ) {
    rejectUnknownOptions("connect", unknown);
    const origin = /^https?:/.test(import.meta.url) ? new URL(".", import.meta.url).href : "";
    const choices = [address ?? "", origin, environment("MOSAIK_WEB_URL") ?? "", "http://127.0.0.1:7070"].map(
      splitURLs,
    );
    const urls = choices.find((choice) => choice.length > 0) ?? [];
    this.token = new Token(token, tokenFile, urls.flatMap((url) => url.searchParams.getAll("token"))[0]);
    this.timeout = timeout ?? 30_000;
    this.defaultTimeout = timeout === undefined; // the program has not chosen the timeout, so transfers extend it
    this.#caFile = urls.some((url) => url.protocol === "https:") ? caFile : "";
    /** @type {Server[]} */
    this.servers = urls.map((u) => ({
      url: u.origin + u.pathname.replace(/\/*$/, "/api/"),
      id: "",
      balanced: false,
      fullUntil: 0,
    }));
    this.limits = limitsOf(this.servers.map((server) => server.url));
    this.current = 0; // index of the server that responded last; requests start there
    this.respondedAt = -Infinity; // time of that response
    this.keepsPaths = false; // a probe has shown that no proxy decodes paths
    this.reached = new ReachedCollections();
  }

  /** Make later requests start at a server that has responded. @param {Server} server */
  prefer(server) {
    const index = this.servers.indexOf(server);
    // During a burst, a hedge can win by chance, and each move opens as many connections again.
    const inDoubt = index !== this.current && this.limits.hasBacklog();
    if (inDoubt && ++this.#otherResponses < moveAfter) return;
    this.#otherResponses = 0;
    [this.current, this.respondedAt] = [index, performance.now()];
  }

  /** Report whether the current server has just shown that it is alive. */
  hasFreshResponse() {
    return performance.now() <= this.respondedAt + freshResponse;
  }

  /** Return the index of the first server, from the current one on, that was not full recently. */
  serverWithSpace() {
    const order = this.servers.map((_, i) => (this.current + i) % this.servers.length);
    return order.find((i) => this.servers[i].fullUntil <= performance.now()) ?? this.current;
  }

  /** Return the factor for the wait and the heartbeat interval of a long poll, which keeps many polls cheap. */
  pollStretch() {
    return Math.min(1 + Math.floor(this.polls.size / pollsPerStretch), maxStretch);
  }

  /**
   * Return what the writes that can share a slot have in common.
   * @param {string} path @param {boolean} pinned
   */
  slotScope(path, pinned) {
    return [this.servers[0].url, pinned, ...path.split("/", 2)].join(" ");
  }

  /** Report whether a request could reach another server. */
  hasAlternatives() {
    return this.servers.length > 1 || this.servers[0].balanced;
  }

  /** @returns {Promise<HTTPClient>} */
  async client() {
    this.prefetch.postpone(this.servers);
    if (!this.#caFile) return defaultClient;
    return (this.#client ??= this.#loadCA().catch((e) => {
      this.#client = undefined;
      throw invalid("caFile", `cannot load the CA certificates in ${this.#caFile}: ${e.message}`);
    }));
  }

  /** Read the CA file again, and return the client for the next attempt. It changes only with a valid file. */
  async reloadCA() {
    try {
      if (this.#caFile) await this.#loadCA();
    } catch (e) {
      console.warn(`cannot load the CA certificates in ${this.#caFile}: ${/** @type {Error} */ (e).message}`);
    }
    return this.client();
  }

  async #loadCA() {
    const ca = await builtin("fs/promises").readFile(this.#caFile, "utf8");
    if (this.#ca && ca === this.#ca.text) return this.#ca.client;
    const client = privateCAClient(ca);
    [this.#ca, this.#client] = [{ text: ca, client }, Promise.resolve(client)];
    return client;
  }
}

/** The collections that a client has found. If such a collection disappears without a deletion, its nodes are down. */
class ReachedCollections {
  /** @type {Set<string>} */
  #paths = new Set();

  /** Record that the collections of a request exist. @param {APIRequest} request */
  add(request) {
    for (const path of collectionsOf(request)) if (this.#paths.size < maxReached) this.#paths.add(path);
  }

  /** Report whether a request addresses collections, and all of them were found before. @param {APIRequest} request */
  has(request) {
    const paths = collectionsOf(request);
    return paths.length > 0 && paths.every((path) => this.#paths.has(path));
  }
}

/** Return the paths of the collections that a request addresses. @param {APIRequest} request @returns {string[]} */
const collectionsOf = ({ path, query }) =>
  (query?.of ?? [path]).map((/** @type {string} */ p) => collectionPrefix.exec(p)?.[0]).filter(Boolean);

/**
 * Split at commas and white space. After a query, which may contain both, only a scheme starts a new URL.
 * @param {string | string[]} address
 */
function splitURLs(address) {
  return [address]
    .flat()
    .flatMap((text) => text.trim().split(text.includes("?") ? /[,\s]+(?=https?:\/\/|$)/ : /[,\s]+/))
    .filter(Boolean)
    .map((text) => new URL(/^https?:\/\//i.test(text) ? text : "http://" + text));
}
