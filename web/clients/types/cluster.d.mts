import { Token } from "./credentials.mjs";
import { Link } from "./link.mjs";
import { Prefetch } from "./resolver.mjs";
import type { HTTPClient } from "./platform.mjs";
import type { APIRequest } from "./request.mjs";
export type ConnectOptions = {
    /**
     * a function is called again after a server has rejected
     * its token; defaults to the token in the URL, then to the file $MOSAIK_WEB_TOKEN_FILE, and then to $MOSAIK_WEB_TOKEN;
     * an empty token is an error, whatever its source
     */
    token?: string | (() => string | Promise<string>);
    /**
     * for Node.js: a file whose first token is used; it is read again after a server has
     * rejected that token
     */
    tokenFile?: string;
    /**
     * limits each request, including its retries and its wait behind other calls; the default is 30 s, and is extended while
     * a large request or response is being transferred
     */
    timeout?: number;
    /**
     * for Node.js: a PEM file with the certificate authorities to trust instead of the default
     * ones; it is read again after a verification error, and defaults to $MOSAIK_WEB_CA_FILE
     */
    caFile?: string;
};
export type Server = {
    /**
     * the API's root, without the token
     */
    url: string;
    /**
     * the Mosaik-Server header of the latest response
     */
    id: string;
    /**
     * several server processes respond at this URL
     */
    balanced: boolean;
    /**
     * until when writes avoid the server, because its disk or memory was full
     */
    fullUntil: number;
};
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
export declare class Cluster {
    #private;
    token: Token;
    timeout: number;
    defaultTimeout: boolean;
    /** @type {Server[]} */
    servers: Server[];
    limits: import("./limits.mjs").Limits;
    current: number;
    respondedAt: number;
    keepsPaths: boolean;
    reached: ReachedCollections;
    link: Link;
    /** @type {Set<object>} the long polls in progress */
    polls: Set<object>;
    prefetch: Prefetch;
    /** @param {string | string[] | undefined} address @param {ConnectOptions} options */
    constructor(address: string | string[] | undefined, { token, tokenFile, timeout, caFile, ...unknown }: ConnectOptions);
    /** Make later requests start at a server that has responded. @param {Server} server */
    prefer(server: Server): void;
    /** Report whether the current server has just shown that it is alive. */
    hasFreshResponse(): boolean;
    /** Return the index of the first server, from the current one on, that was not full recently. */
    serverWithSpace(): number;
    /** Return the factor for the wait and the heartbeat interval of a long poll, which keeps many polls cheap. */
    pollStretch(): number;
    /**
     * Return what the writes that can share a slot have in common.
     * @param {string} path @param {boolean} pinned
     */
    slotScope(path: string, pinned: boolean): string;
    /** Report whether a request could reach another server. */
    hasAlternatives(): boolean;
    /** @returns {Promise<HTTPClient>} */
    client(): Promise<HTTPClient>;
    /** Read the CA file again, and return the client for the next attempt. It changes only with a valid file. */
    reloadCA(): Promise<HTTPClient>;
}
/** The collections that a client has found. If such a collection disappears without a deletion, its nodes are down. */
declare class ReachedCollections {
    #private;
    /** Record that the collections of a request exist. @param {APIRequest} request */
    add(request: APIRequest): void;
    /** Report whether a request addresses collections, and all of them were found before. @param {APIRequest} request */
    has(request: APIRequest): boolean;
}
export {};
