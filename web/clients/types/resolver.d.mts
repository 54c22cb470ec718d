import type { HTTPClient, HTTPRequest } from "./platform.mjs";
/**
 * Resolves one host in the background. The HTTP client resolves it again for its connections, because a dispatcher that
 * the program owns accepts no lookup function.
 */
declare class Resolver {
    #private;
    /** @param {string} root the URL of the API */
    constructor(root: string);
    /** Start a lookup, unless one is recent or in progress. The promise is never rejected. */
    refresh(): Promise<void>;
    /**
     * Send a request to the host, or to one of its last addresses if the name server seems to be down.
     * @param {HTTPClient} client @param {string} url @param {HTTPRequest} request
     */
    send(client: HTTPClient, url: string, request: HTTPRequest): Promise<import("./platform.mjs").HTTPResponse>;
}
/** Return the resolver for the URL of a server. @param {string} url */
export declare function resolverOf(url: string): Resolver;
/**
 * Resolves the servers of a client once, because the name server may be down by the time that they are needed. A lookup
 * in progress keeps Node.js alive, so unreferenced timers delay the lookups until a short script has exited.
 */
export declare class Prefetch {
    #private;
    /** Record the start of a request. @param {{url: string}[]} servers */
    postpone(servers: {
        url: string;
    }[]): void;
    /** Record a response. The lookups start unless another request follows. */
    whenIdle(): void;
}
export {};
