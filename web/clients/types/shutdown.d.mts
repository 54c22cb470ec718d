import type { Link } from "./link.mjs";
/** Limits the requests and the other operations of a pool or a cursor to its grace period, and ends them in an outage. */
export declare class Shutdown {
    #private;
    started: boolean;
    /** @type {Set<() => void>} called when a deadline has moved closer */
    listeners: Set<() => void>;
    /** @param {Link} link */
    constructor(link: Link);
    /** @param {number} gracePeriod */
    start(gracePeriod: number): void;
    /** Run a handler. @template T @param {() => T} handler @returns {Promise<Awaited<T>>} */
    track<T>(handler: () => T): Promise<Awaited<T>>;
    /** Record that a request has succeeded, or that its transfer advances. */
    progressed(): void;
    /** Return the deadline that the grace period sets for an operation. @param {number} started */
    deadline(started: number): number;
    /** Return when requests stop waiting for servers, unless they make progress until then. */
    stallsAt(): number;
}
