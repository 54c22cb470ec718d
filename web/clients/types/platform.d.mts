export type HTTPRequest = {
    method: string;
    headers: Record<string, string>;
    body: string | undefined;
    signal: AbortSignal;
    /**
     * an IP address to connect to instead of resolving the URL's host, unless a proxy may be
     * used or the certificate may go unchecked
     */
    address?: string;
    /**
     * is called when a new TLS connection advances. Only the client for a private CA
     * calls it, because fetch and its dispatchers do not reveal a handshake in progress.
     */
    onHandshake?: () => void;
};
export type HTTPResponse = {
    status: number;
    /**
     * returns "" for a missing header; name is in lower case
     */
    header: (name: string) => string;
    /**
     * returns the next part of the body, or undefined at its end
     */
    read: () => Promise<Uint8Array | undefined>;
};
export type HTTPClient = (url: string, request: HTTPRequest) => Promise<HTTPResponse>;
/** Return an environment variable if it is set. @param {string} name @returns {string | undefined} */
export declare const environment: (name: string) => string | undefined;
/** Return a module of Node.js. Bundlers would try to resolve an import. @param {string} name @returns {any} */
export declare const builtin: (name: string) => any;
/** Return the header that names this process as a worker. Browsers send none. @returns {Record<string, string>} */
export declare function workerHeaders(): Record<string, string>;
/** Return a new idempotency key. */
export declare function randomKey(): string;
/** Send a request with fetch or, if that makes no difference, with its dispatcher. @type {HTTPClient} */
export declare function defaultClient(url: string, request: HTTPRequest): Promise<HTTPResponse>;
/**
 * Return a client for Node.js that trusts only the certificate authorities in a PEM file, which fetch cannot do.
 * @param {string} ca the contents of the file @returns {HTTPClient}
 */
export declare function privateCAClient(ca: string): HTTPClient;
/** Wait until Node.js can reuse the connection of a response. A request that starts sooner opens another one. */
export declare function connectionReusable(): any;
/**
 * Wait until Node.js can have replaced the connection of an aborted request with an idle one, which takes three turns of the
 * event loop. A burst of requests that starts sooner doubles the number of connections.
 */
export declare function connectionReplaced(): Promise<void>;
/** Report whether a server's certificate was rejected. @param {any} e */
export declare const isUntrusted: (e: any) => boolean;
/** Report whether a request failed before anything was sent. Browsers do not reveal that. @param {any} e */
export declare const neverSent: (e: any) => boolean;
/**
 * Report whether a replaced fetch has thrown to inform its framework, which must get the same object back. Next.js and React
 * detect a dynamic page in this way. Any other error may come from the network, because a replacement can use any class.
 * @param {any} e
 */
export declare const isForFramework: (e: any) => boolean;
