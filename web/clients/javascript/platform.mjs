// What differs between browsers and Node.js: HTTP, random numbers and the environment.

/**
 * @typedef {object} HTTPRequest
 * @property {string} method
 * @property {Record<string, string>} headers
 * @property {string | undefined} body
 * @property {AbortSignal} signal
 * @property {string} [address] an IP address to connect to instead of resolving the URL's host, unless a proxy may be
 *   used or the certificate may go unchecked
 * @property {() => void} [onHandshake] is called when a new TLS connection advances. Only the client for a private CA
 *   calls it, because fetch and its dispatchers do not reveal a handshake in progress.
 *
 * @typedef {object} HTTPResponse
 * @property {number} status
 * @property {(name: string) => string} header returns "" for a missing header; name is in lower case
 * @property {() => Promise<Uint8Array | undefined>} read returns the next part of the body, or undefined at its end
 *
 * @typedef {(url: string, request: HTTPRequest) => Promise<HTTPResponse>} HTTPClient url has a path, and is
 *   normalized and percent-encoded.
 */

const maxRedirects = 20; // as in fetch
const maxWorkerName = 128; // bytes
const maxUnreadParts = 16; // of a body, at which a dispatcher stops reading from the connection
const fetchHeaders = { "User-Agent": "node", "Accept-Encoding": "identity", "Cache-Control": "no-cache" };

/** Return an environment variable if it is set. @param {string} name @returns {string | undefined} */
export const environment = (name) => /** @type {any} */ (globalThis).process?.env?.[name];

/** Return a module of Node.js. Bundlers would try to resolve an import. @param {string} name @returns {any} */
export const builtin = (name) => /** @type {any} */ (globalThis).process.getBuiltinModule(name);

/** Return the header that names this process as a worker. Browsers send none. @returns {Record<string, string>} */
export function workerHeaders() {
  const { process, document } = /** @type {any} */ (globalThis);
  if (document || !process?.versions?.node) return {};
  try {
    const [host, pid] = [
      builtin("os")
        .hostname()
        .replace(/[^!-~]/g, "?"),
      `:${process.pid}`,
    ];
    return { "Mosaik-Worker": host.slice(0, maxWorkerName - pid.length) + pid };
  } catch {
    return {}; // The runtime does not reveal the host name.
  }
}

/** Return a new idempotency key. */
export function randomKey() {
  // randomUUID is six times as fast in Node.js, but it is missing on pages that were not loaded over TLS.
  if (crypto.randomUUID) return crypto.randomUUID().replaceAll("-", "");
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (b) => b.toString(16).padStart(2, "0")).join("");
}

/**
 * Send a write, and follow only the redirects that keep its method. After any other, fetch would send a GET, whose
 * response looks like the success of the write.
 * @param {string} url @param {HTTPRequest} request
 */
async function fetchWrite(url, request) {
  const headers = { ...request.headers };
  for (let redirects = 0; ; redirects++) {
    const response = await fetch(url, { ...request, headers, cache: "no-store", redirect: "manual" });
    const location = response.headers.get("location");
    if (![307, 308].includes(response.status) || !location || redirects === maxRedirects) return response;
    await response.body?.cancel();
    const next = new URL(location, url);
    if (next.origin !== new URL(url).origin) delete headers.Authorization;
    url = next.href;
  }
}

/** @type {HTTPClient} */
async function fetchClient(url, plainRequest) {
  // With HTTP/2, all attempts would share one connection, and an abort would not close it if it is silent.
  const dispatcher = globalDispatcher();
  const request = dispatcher ? { ...plainRequest, dispatcher } : plainRequest;
  const response = await (request.method === "GET"
    ? fetch(url, { ...request, cache: "no-store" })
    : fetchWrite(url, request));
  const reader = response.body?.getReader();
  return {
    status: response.type === "opaqueredirect" ? 302 : response.status, // Browsers hide the status of a redirect.
    header: (name) => response.headers.get(name) ?? "",
    read: async () => (await reader?.read())?.value,
  };
}

/**
 * Return the undici dispatcher that fetch would use, or undefined outside of Node.js.
 * A program can replace the dispatcher, for example to use a proxy. Version 1 of its interface always uses HTTP/1.1, for
 * which the limits on connections are made, whereas version 2 negotiates HTTP/2.
 */
function globalDispatcher() {
  const key = Symbol.for("undici.globalDispatcher.1");
  // Node.js loads undici on first use. A test environment with its own fetch may lack Headers.
  if (!(key in globalThis) && globalThis.Headers) new Headers();
  return /** @type {any} */ (globalThis)[key];
}

/**
 * Report whether a dispatcher is known to connect directly to every host, and to verify its certificate. Any other may
 * choose a proxy by the host's name, as for NO_PROXY. undici has no API for this, so a version with other internals counts
 * as unknown.
 * @param {any} dispatcher
 */
function acceptsAddress(dispatcher) {
  // undici 8 wraps its dispatcher for callers of the earlier interface.
  const wrapped = dispatcher.constructor?.name === "Dispatcher1Wrapper";
  const agent = wrapped ? /** @type {any} */ (globalThis)[Symbol.for("undici.globalDispatcher.2")] : dispatcher;
  if (agent?.constructor?.name !== "Agent") return false;
  const symbols = Object.getOwnPropertySymbols(agent);
  const field = (/** @type {string} */ name) => agent[symbols.find((s) => s.description === name) ?? ""];
  const { interceptors, connect } = field("options") ?? {};
  const verifiesHost = connect?.rejectUnauthorized !== false && !connect?.checkServerIdentity;
  // An Agent can reach a proxy through an interceptor, a factory or a connector.
  return (
    agent.dispatch === Object.getPrototypeOf(agent).dispatch &&
    !interceptors &&
    field("factory")?.name === "defaultFactory" &&
    typeof connect !== "function" &&
    verifiesHost
  );
}

/**
 * Return the URL and the headers that send a request to its address. The Host header also names the expected certificate.
 * @param {string} url @param {Pick<HTTPRequest, "headers" | "address">} request
 */
function atAddress(url, { headers, address }) {
  if (!address) return { target: url, headers };
  const target = new URL(url);
  const { host } = target;
  target.hostname = address.includes(":") ? `[${address}]` : address;
  return { target: target.href, headers: { ...headers, Host: host } };
}

/**
 * Return the value of a response header, or "". Most headers are never read, so only the candidates are decoded.
 * @param {any[]} fields names and values as buffers @param {string} name in lower case @returns {string}
 */
function headerOf(fields, name) {
  for (let i = 0; i < fields.length; i += 2) {
    if (fields[i].length === name.length && fields[i].toString("latin1").toLowerCase() === name)
      return fields[i + 1].toString("latin1");
  }
  return "";
}

/**
 * Send a request through an undici dispatcher. That takes a fraction of the CPU time of fetch, but follows no redirects.
 * @param {any} dispatcher @param {string} url @param {HTTPRequest} request @returns {Promise<HTTPResponse>}
 */
function dispatch(dispatcher, url, request) {
  const { method, body, signal } = request;
  return new Promise((resolve, reject) => {
    /** @type {Uint8Array[]} */
    const parts = [];
    let [paused, complete] = [false, false];
    /** @type {{error: unknown} | undefined} */
    let failure;
    /** @type {((reason: unknown) => void) | undefined} */
    let abort;
    let resume = () => {};
    let wake = () => {};
    const fail = (/** @type {unknown} */ error) => {
      failure ??= { error };
      reject(error);
      wake();
    };
    const read = async () => {
      while (parts.length === 0 && !complete && !failure) await new Promise((done) => (wake = () => done(undefined)));
      if (signal.aborted) throw signal.reason;
      if (failure && parts.length === 0) throw failure.error;
      const part = parts.shift();
      if (paused && parts.length === 0 && !complete && !failure) {
        paused = false;
        resume();
      }
      return part;
    };
    signal.addEventListener("abort", () => {
      if (!complete) abort?.(signal.reason);
      fail(signal.reason);
    });
    const address = request.address && acceptsAddress(dispatcher) ? request.address : undefined;
    const { target, headers } = atAddress(url, { headers: request.headers, address });
    const pathStart = target.indexOf("/", "https://".length);
    const [origin, path] = [target.slice(0, pathStart), target.slice(pathStart)];
    dispatcher.dispatch(
      { origin, path, method, headers: { ...headers, ...fetchHeaders }, body },
      {
        onConnect: (/** @type {(reason: unknown) => void} */ cancel) =>
          signal.aborted ? cancel(signal.reason) : void (abort = cancel),
        /** @param {number} status @param {any[]} fields names and values as buffers @param {() => void} resumeBody */
        onHeaders(status, fields, resumeBody) {
          resume = resumeBody;
          if (status >= 200) resolve({ status, header: (name) => headerOf(fields, name), read });
          return true;
        },
        onData(/** @type {Uint8Array} */ part) {
          wake();
          paused = parts.push(part) >= maxUnreadParts;
          return !paused;
        },
        onComplete() {
          complete = true;
          wake();
        },
        onError: fail,
      },
    );
  });
}

/** Send a request with fetch or, if that makes no difference, with its dispatcher. @type {HTTPClient} */
export async function defaultClient(url, request) {
  const isOriginalFetch = String(fetch).includes("internal/deps/undici");
  const dispatcher = isOriginalFetch && globalDispatcher();
  if (!dispatcher) return fetchClient(url, request);
  const response = await dispatch(dispatcher, url, request);
  const followed = request.method === "GET" ? [301, 302, 303, 307, 308] : [307, 308];
  if (!followed.includes(response.status)) return response;
  while (await response.read());
  return fetchClient(url, request);
}

/**
 * Return a client for Node.js that trusts only the certificate authorities in a PEM file, which fetch cannot do.
 * @param {string} ca the contents of the file @returns {HTTPClient}
 */
export function privateCAClient(ca) {
  const https = builtin("https");
  if (!ca.includes("-----BEGIN ")) throw new Error("the file has no certificate in PEM format");
  const agent = new https.Agent({ ca, keepAlive: true });
  return (url, { body, onHandshake, ...options }) => {
    if (!url.startsWith("https:")) return defaultClient(url, { body, ...options });
    return new Promise((resolve, reject) => {
      const receive = (/** @type {any} */ response) => {
        const parts = response[Symbol.asyncIterator]();
        response.on("error", () => {}); // read reports it
        resolve({
          status: response.statusCode,
          header: (name) => response.headers[name] ?? "",
          read: async () => (await parts.next()).value,
        });
      };
      const length = body === undefined ? {} : { "Content-Length": new TextEncoder().encode(body).length };
      const { target, headers } = atAddress(url, options);
      const request = https.request(target, { ...options, headers: { ...headers, ...length }, agent }, receive);
      request.once("socket", (/** @type {any} */ socket) => {
        if (onHandshake && !request.reusedSocket)
          socket.once("connect", onHandshake).once("secureConnect", onHandshake);
      });
      request.on("error", reject).end(body);
    });
  };
}

/** Wait until Node.js can reuse the connection of a response. A request that starts sooner opens another one. */
export function connectionReusable() {
  const { setImmediate } = /** @type {any} */ (globalThis);
  return setImmediate && new Promise((resolve) => setImmediate(resolve)).catch(() => {}); // The edge runtime of Next.js throws.
}

/**
 * Wait until Node.js can have replaced the connection of an aborted request with an idle one, which takes three turns of the
 * event loop. A burst of requests that starts sooner doubles the number of connections.
 */
export async function connectionReplaced() {
  for (let turn = 0; turn < 3; turn++) await connectionReusable();
}

/** Report whether a server's certificate was rejected. @param {any} e */
export const isUntrusted = (e) => /CERT|^UNABLE_TO_VERIFY/.test(String((e?.cause ?? e)?.code));

/** Report whether a request failed before anything was sent. Browsers do not reveal that. @param {any} e */
export const neverSent = (e) =>
  ["ECONNREFUSED", "UND_ERR_CONNECT_TIMEOUT"].includes((e?.cause ?? e)?.code) ||
  ["connect", "getaddrinfo"].includes((e?.cause ?? e)?.syscall) ||
  isUntrusted(e);

/**
 * Report whether a replaced fetch has thrown to inform its framework, which must get the same object back. Next.js and React
 * detect a dynamic page in this way. Any other error may come from the network, because a replacement can use any class.
 * @param {any} e
 */
export const isForFramework = (e) => Boolean(e?.digest || e?.$$typeof) || String(e?.code).startsWith("NEXT_");
