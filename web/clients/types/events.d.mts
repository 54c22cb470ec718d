import type { Transport } from "./transport.mjs";
export type EventKind = "put" | "deleted" | "expired" | "evicted" | "cleared" | "inserted" | "replaced" | "removed" | "item" | "reset" | "ready" | "gap" | "offline" | "online" | "status" | (string & {});
export type Event<T = any> = {
    /**
     * the subscribed path, such as maps/visits
     */
    of: string;
    /**
     * "put", "deleted", "expired", "evicted" or "cleared"; for lists
     * "inserted", "replaced" or "removed"; and for streams "item". A "reset" is followed by all current elements and then by
     * "ready". A "gap" reports lost items and the reason. "offline" and "online" report the availability of the collection or
     * stream. Without T, its type is string, because existing programs narrow it and use it as the key of a Record.
     */
    kind: unknown extends T ? string : EventKind;
    key?: any;
    new?: T;
    old?: T;
    /**
     * position in a list
     */
    at?: number;
    /**
     * an item of a stream, or the status
     */
    value?: any;
    /**
     * the node that sent the item
     */
    from?: string;
    /**
     * number of items in a gap; undefined if unknown
     */
    lost?: number;
    why?: string;
};
export type FollowOptions = {
    /**
     * skips the current contents
     */
    changes?: boolean;
    /**
     * collections yield "offline" and "online" also with changes, and if no server is
     * reachable at the start
     */
    availability?: boolean;
    /**
     * stops the subscription, as the method return of the generator does
     */
    signal?: AbortSignal;
};
/**
 * Yield the data of a stream's events, and resume at the next server whenever the connection is lost. A connection to a
 * server that has confirmed its quorum starts with an event of the kind "connected".
 *
 * Only the previous server has the items that a subscriber of a stream misses. So the subscriber returns to a server
 * that has ended the response, which a server does when the token expires.
 * @param {Transport} transport @param {string} path @param {Record<string, any>} query @param {AbortSignal} [signal]
 * @param {Availability} [outages] adds the kinds "unreachable", which reports that a lost connection was not replaced in
 *   time, and "comment", which has the text of a comment
 * @returns {AsyncGenerator<any, void, void>}
 */
export declare function resumableEvents(transport: Transport, path: string, query: Record<string, any>, signal?: AbortSignal, outages?: Availability): AsyncGenerator<any, void, void>;
/** Adds the "offline" and "online" events of collections that no server can send, and hides short elections. */
declare class Availability {
    #private;
    collections: string[];
    reportAt: number;
    /** @param {string[]} of @param {boolean} changes @param {boolean} always the option availability */
    constructor(of: string[], changes: boolean, always: boolean);
    /**
     * Allow some time to replace a lost connection. A connection without a quorum does not restart it.
     * @param {number} failover
     */
    lost(failover: number): void;
    /**
     * Yield the events for an item of resumableEvents.
     * @param {Event & {text?: string}} event @returns {Generator<Event, void, void>}
     */
    events(event: Event & {
        text?: string;
    }): Generator<Event, void, void>;
}
/**
 * Yield the events of the paths. See Network.follow.
 * @param {Transport} transport @param {string[]} of @param {FollowOptions} [options]
 * @returns {AsyncGenerator<Event, void, void>}
 */
export declare function subscribe(transport: Transport, of: string[], options?: FollowOptions): AsyncGenerator<Event, void, void>;
/**
 * Call a streaming function once, and yield its items.
 * @param {Transport} transport @param {string} name @param {any} argument @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<any, void, void>}
 */
export declare function streamCall(transport: Transport, name: string, argument: any, signal?: AbortSignal): AsyncGenerator<any, void, void>;
export {};
