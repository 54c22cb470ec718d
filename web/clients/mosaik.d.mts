/**
 * Client for the HTTP API of a mosaik network. It runs in browsers and in Node.js 26 or later, and has no dependencies.
 *
 *     import { connect } from "./mosaik.mjs";
 *
 *     const net = connect(["http://host1:7070", "http://host2:7070", "http://host3:7070"]);
 *     await net.map("visits").add("home");
 *     for await (const event of net.map("visits").follow()) {  // the current entries, then all changes
 *       console.log(event.kind, event.key, event.new);
 *     }
 *
 * Values are encoded as JSON; a Number stays a Number, and other integers outside the safe range are BigInts.
 * Durations are in milliseconds. Reads are linearizable by default. A request that fails temporarily is retried at the
 * next server until its timeout, and takes effect at most once.
 *
 * The manual is docs/clients/javascript.md.
 */
export type ErrorCode = "canceled" | "unknown" | "invalid_argument" | "deadline_exceeded" | "not_found" | "already_exists" | "permission_denied" | "resource_exhausted" | "failed_precondition" | "aborted" | "out_of_range" | "unimplemented" | "internal" | "unavailable" | "data_loss" | "unauthenticated" | (string & {});
/**
 * @typedef {"canceled" | "unknown" | "invalid_argument" | "deadline_exceeded" | "not_found" | "already_exists"
 *   | "permission_denied" | "resource_exhausted" | "failed_precondition" | "aborted" | "out_of_range" | "unimplemented"
 *   | "internal" | "unavailable" | "data_loss" | "unauthenticated" | (string & {})} ErrorCode A served function can use others.
 */
/**
 * A request failed. code is a gRPC and Connect error code, such as "not_found", "invalid_argument" or "unavailable".
 * effect reports whether the request changed anything: "none", "applied" (a function ran and returned the error) or
 * "unknown". field names the invalid part of the request, if known. status is the HTTP status, or 0.
 */
declare class MosaikError extends Error {
    /** @type {string} */
    code: string;
    /** @type {"none" | "applied" | "unknown"} */
    effect: "none" | "applied" | "unknown";
    /** @type {string} */
    field: string;
    status: number;
    /** @type {Record<string, any>} */
    _body: Record<string, any>;
    /** @param {number} status @param {any} body with code, message, effect and field @param {unknown} [cause] */
    constructor(status: number, body: any, cause?: unknown);
}
/** A log has removed items before they were read. lost is their number, and oldest is the first remaining offset. */
declare class TrimmedError extends MosaikError {
    lost: number;
    oldest: number;
    /** @param {string} message @param {number} lost @param {number} oldest */
    constructor(message: string, lost: number, oldest: number);
}
/** A log has no room for an append. The message names the remedy, or the slowest consumer. */
declare class LogFullError extends MosaikError {
    /** @param {MosaikError} error */
    constructor({ status, _body, effect }: MosaikError);
}
/**
 * A step was used for two writes. The attempt fails, even if the handler catches this. If one attempt uses a step twice, the
 * job is retried according to its policy; only a write that has thrown may be repeated. If a retry uses a step with another
 * method or other keys, the job becomes a dead letter.
 */
declare class StepReusedError extends MosaikError {
    name: string;
}
/**
 * The job, item or batch of a step was finished before and its outcomes are gone, as after a seek. Catch this to skip the
 * finished work. Otherwise a job becomes a dead letter, and Cursor.run ends.
 */
declare class AlreadyFinishedError extends MosaikError {
    name: string;
}
/** The job whose result was requested is a dead letter. lastError and traceback describe its last attempt. */
declare class JobFailedError extends MosaikError {
    lastError: string;
    traceback: string;
    /** @param {string} key @param {string} lastError @param {string} [traceback] */
    constructor(key: string, lastError: string, traceback?: string);
}
/** Throw this from a job's handler to make the job a dead letter without further attempts. */
declare class PermanentError extends Error {
    name: string;
}
/** Throw this from a job's handler to postpone the job. The attempt does not count. */
declare class Snooze extends Error {
    delay: number;
    /** @param {number} delay */
    constructor(delay: number);
}
/** Report whether a thrown value is a MosaikError with one of the codes. @param {unknown} e @param {...ErrorCode} codes */
declare const hasCode: (e: unknown, ...codes: ErrorCode[]) => boolean;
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
export type CallOptions = {
    /**
     * abandons the call, which then throws the signal's reason. An abandoned write may still
     * be applied, at most once.
     */
    signal?: AbortSignal;
};
export type ExtraOptions = CallOptions | {} | null | void;
/**
 * Measures for how long the event loop was blocked. A short timeout must exclude that time, or else a busy program would
 * leave a lock held although its servers respond. The owner calls check at least once in each lagCheckInterval.
 */
declare class LagMeter {
    #private;
    /** Return the lag since the previous check. */
    check(): number;
    /** Ignore the time since the previous check, in which the owner has waited for something else. */
    skip(): void;
}
export type RetrySlot = {
    scope: string;
    name: string;
    sequence: number;
    age: () => number;
};
/** The idempotency key of one write. Several consecutive requests can share it. */
declare class WriteKey {
    #private;
    text: string;
    inSlot: boolean;
    sent: boolean;
    uncertain: boolean;
    constructor(mayUseSlot?: boolean);
    /**
     * Choose the key unless it is already chosen. If it may, it names a slot of the scope.
     * @param {string} scope
     */
    assign(scope: string): void;
    /**
     * Make this an ordinary key. For a pinned write, only the form of the key selects the slot.
     * @param {boolean} pinned
     */
    leaveSlot(pinned: boolean): void;
    /** Keep later writes from using the slot. */
    discardSlot(): void;
    /** Let another write use the slot. The key must not be sent afterwards. */
    release(): void;
}
/** Derives waiting times from earlier responses. */
declare class Link {
    #private;
    quickBody: number;
    /** Return the round-trip time, or zero if it is unknown. */
    roundTrip(): number;
    /** Return the time to add to a fixed wait: four round trips, which include a new TLS connection. */
    allowance(): number;
    /** Report whether the round trip is too long for a local network. */
    isDistant(): boolean;
    /** Like isDistant, but false for a near server that has become busy. */
    wasAlwaysDistant(): boolean;
    /** Return how long a silent attempt runs alone. It grows with the latency, so that a busy server is not flooded. */
    hedgeDelay(): number;
    /**
     * Record an exchange that has just ended, with the sizes of its bodies.
     * @param {number} started @param {number} sent @param {number} received
     */
    record(started: number, sent: number, received: number): void;
    /**
     * Record a response that the server may have delayed. It can only correct a round trip that is too long. A subscriber
     * sends no further requests, and its first sample includes the loading of the HTTP client.
     * @param {number} started
     */
    recordWait(started: number): void;
}
/**
 * Resolves the servers of a client once, because the name server may be down by the time that they are needed. A lookup
 * in progress keeps Node.js alive, so unreferenced timers delay the lookups until a short script has exited.
 */
declare class Prefetch {
    #private;
    /** Record the start of a request. @param {{url: string}[]} servers */
    postpone(servers: {
        url: string;
    }[]): void;
    /** Record a response. The lookups start unless another request follows. */
    whenIdle(): void;
}
export type Delivery = "repeatable" | "replicated" | "pinned" | "once";
export type APIRequest = {
    method: string;
    /**
     * relative to the API's root
     */
    path: string;
    /**
     * see queryText
     */
    query?: Record<string, any>;
    /**
     * must not be undefined if the property exists
     */
    body?: any;
    /**
     * the body, if it is already encoded
     */
    json?: string;
    headers?: Record<string, string>;
    /**
     * "replicated" by default; ignored for GET
     */
    delivery?: Delivery;
    /**
     * for all attempts
     */
    timeout?: number;
    /**
     * transfers extend timeout if they extend the client's timeout
     */
    extensible?: boolean;
    /**
     * replaces a shorter timeout once a large response is arriving
     */
    downloadTimeout?: number;
    /**
     * the minimum hedge delay
     */
    hedgeAfter?: number;
    /**
     * parameters that are dropped if a server rejects them
     */
    optional?: Record<string, any>;
    /**
     * how long the server may take to respond
     */
    wait?: number;
    /**
     * the parameter timeout. It shrinks near the deadline, so that the server's error arrives.
     */
    serverTimeout?: number;
    /**
     * the parameter timeout of a function call, from which the time in the queue is deducted
     */
    callTimeout?: number;
    /**
     * selects the limits; "call" by default, and the transport recognizes "stale" and "pinned"
     */
    lane?: Lane;
    /**
     * has the permits of the request; with it, further hedges need permits too
     */
    admission?: Admission;
    /**
     * the admission belongs to another request, so this one never yields its permits
     */
    isProbe?: boolean;
    /**
     * ask for heartbeats while the server waits; a pinned request always does
     */
    heartbeat?: boolean;
    /**
     * return as soon as a successful response has its headers
     */
    stream?: boolean;
    /**
     * the replicated idempotency key, which the caller releases; a new one by default
     */
    key?: WriteKey;
    /**
     * abandons the request, which then throws the signal's reason
     */
    signal?: AbortSignal;
    /**
     * gets what has arrived of a large, successful response
     */
    onProgress?: (text: string) => void;
    /**
     * how long after its start the request ignores the signal
     */
    linger?: number;
    /**
     * excludes the lag of the event loop from the timeout; a started shutdown does that too
     */
    lag?: LagMeter;
    /**
     * of the pool or the cursor that sends the request; it can shorten the timeout
     */
    shutdown?: Shutdown;
    /**
     * shared by requests; it has the index of the server at which one of them was
     * abandoned, and the next one starts there
     */
    affinity?: {
        server?: number;
    };
};
export type Attempt = {
    server: Server;
    /**
     * closes the connection
     */
    controller: AbortController;
    started: number;
    /**
     * the Mosaik-Server header
     */
    pin: string;
    /**
     * the optional parameters that it has
     */
    optional: string[];
    token: string;
    first: boolean;
    /**
     * until when a slow upload can explain its silence
     */
    uploadUntil: number;
    /**
     * how many bytes of a large response have arrived; 0 for a small one
     */
    downloaded: number;
};
export type APIResponse = {
    value: any;
    http: HTTPResponse;
    attempt: Attempt;
    repeated: boolean;
};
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
export type HeldLock = {
    /**
     * a fencing token, greater than all earlier tokens: the protected resource should
     * reject lower tokens
     */
    token: number | bigint;
    /**
     * aborted when another process may hold the lock
     */
    signal: AbortSignal;
};
export type LockOptions = {
    /**
     * limits the wait for the lock: 0 means not to wait, and the default is no limit
     */
    wait?: number;
    /**
     * 30 s by default. If this program crashes, the lock is free 2 s after the lease expires.
     */
    lease?: number;
    /**
     * cancels the wait. Once it is aborted, the release waits at most 2 s for a quorum.
     */
    signal?: AbortSignal;
};
/** A semaphore that serves its waiters in order. */
declare class Semaphore {
    #private;
    /** @param {number} size */
    constructor(size: number);
    isIdle(): boolean;
    hasQueue(): boolean;
    tryAcquire(): boolean;
    /**
     * Wait after tryAcquire has failed, and return a function that cancels the wait.
     * @param {(granted: boolean) => void} granted is called when the caller holds a unit, or is dismissed
     */
    enqueue(granted: (granted: boolean) => void): () => undefined;
    release(): undefined;
    /** Wake the first waiters without a unit. @param {number} count */
    dismiss(count: number): void;
}
/** A place within a limit, or in its queue. It can be requested again after its release. */
declare class Permit {
    #private;
    name: string;
    granted: boolean;
    /** @type {(() => void) | undefined} is called when a queued permit is granted or dismissed */
    onWake: (() => void) | undefined;
    /** @param {Limits} limits @param {string} name of the limit @param {number} size of the limit */
    constructor(limits: Limits, name: string, size: number);
    /** Grant the permit or add it to the queue, and return whether it is granted. A repetition is harmless. */
    request(): boolean;
    /** Grant the permit if one is free, and return whether it was. */
    tryAcquire(): boolean;
    /** Report whether permits of the same limit are queued. */
    hasQueue(): boolean;
    /** Pass the permit on to the next call, or remove it from the queue. A repetition is harmless. */
    release(): void;
}
/** The limits for one list of servers. */
declare class Limits {
    #private;
    hedges: Semaphore;
    /** @type {Map<string, Semaphore>} by name */
    inUse: Map<string, Semaphore>;
    releasesRestartedAt: number;
    /** Report whether calls are queued. */
    hasBacklog(): boolean;
    /** Report whether calls or waiters are queued. */
    hasQueue(): boolean;
    /**
     * Wait until one of the requested permits is granted or dismissed, the time "until" has come, or the signal is aborted.
     * @param {Permit[]} permits @param {number} until @param {AbortSignal} [signal] @param {boolean} [isCall]
     */
    wait(permits: Permit[], until: number, signal?: AbortSignal, isCall?: boolean): Promise<void>;
}
export type Lane = "call" | "check" | "stale" | "pinned" | "renewal" | "release" | "poll" | "none";
/** The permits of one request. The owner must call release, even after an error. */
declare class Admission {
    #private;
    limits: Limits;
    mayYield: boolean;
    freeAttempts: number;
    hasYielded: boolean;
    /** @param {Limits} limits @param {Lane} lane @param {string} path @param {AbortSignal} [signal] */
    constructor(limits: Limits, lane: Lane, path: string, signal?: AbortSignal);
    /**
     * Wait for the permits, and return the deadline. Throw if that takes too long, or when the signal is aborted.
     *
     * A release has a short timeout, so that an outage does not delay an interruption. That timeout restarts while the requests
     * ahead of it get responses or the program delays them. Otherwise a program that cancels many holders would leave locks held.
     * @param {number} start @param {number} timeout @returns {number | Promise<number>}
     */
    enter(start: number, timeout: number): number | Promise<number>;
    /** Give the queued releases more time, because this request has got a final response or was delayed by the program. */
    restartQueueTimeout(): void;
    /**
     * Let other calls pass, because this one must wait for room or for a quorum. It has no attempt in flight.
     *
     * It then counts against a limit of the calls that wait for the same thing, which bounds their request rate.
     * @param {boolean} isFull
     */
    yieldPermits(isFull: boolean): void;
    /**
     * Wait for the permits of the next attempt. Return false if that takes too long, or when the signal is aborted.
     * @param {number} deadline
     */
    resume(deadline: number): Promise<boolean>;
    release(): void;
}
/** Limits the requests and the other operations of a pool or a cursor to its grace period, and ends them in an outage. */
declare class Shutdown {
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
export type Step = <T extends {
    _forStep(query: StepQuery, steps: StepUses): T;
}>(target: T, name: string) => T;
export type StepUses = {
    uses?: Map<string, StepUse>;
    /**
     * the handler has returned
     */
    ended?: boolean;
    /**
     * while there are any, a batch must stay whole
     */
    possibleOutcomes?: number;
    /**
     * of the first reuse
     */
    error?: MosaikError;
};
export type StepUse = {
    /**
     * describes the request
     */
    text: string;
    inFlight: number;
    /**
     * a write has received the outcome
     */
    decided?: boolean;
    /**
     * a write may have been applied
     */
    unknown?: boolean;
};
/** The wait of one call until the time "until". The owner must call close. */
declare class Wait {
    #private;
    /**
     * @param {Limits} limits @param {string} subject identifies the lock, the queue or the job
     * @param {boolean} exclusive it serves one waiter at a time @param {number} until @param {AbortSignal} [signal]
     */
    constructor(limits: Limits, subject: string, exclusive: boolean, until: number, signal?: AbortSignal);
    /**
     * Wait for the next turn, and return the lane of its request and how long that may wait at the server.
     * @param {number} longest
     * @param {boolean} [skipLine] the last poll has kept a place among the waiters of a lock, or it may have been granted,
     *   and the waiters in the line may need that grant
     * @returns {Promise<{lane: Lane, wait: number}>}
     */
    nextPoll(longest: number, skipLine?: boolean): Promise<{
        lane: Lane;
        wait: number;
    }>;
    /** Release the permits. A repetition is harmless. */
    close(): void;
}
export type StepQuery = Record<string, string>;
/** Sends the requests of one client. */
declare class Transport {
    #private;
    cluster: Cluster;
    timeout: number;
    isStep: boolean;
    /** @type {Record<string, string>} */
    claimHeaders: Record<string, string>;
    /** @type {Existence | undefined} set if the transport serves one run of a cursor or a worker group */
    existence: Existence | undefined;
    /** @param {Cluster} cluster */
    constructor(cluster: Cluster);
    /** Return the timeout of each request that releases a grant after an interruption. */
    withdrawTimeout(): number;
    /** Report whether the sender was told to stop, and has waited long enough for servers. */
    hasStalled(): boolean;
    /** Send a request, and return the decoded body of its response. @param {APIRequest} request @returns {Promise<any>} */
    ask(request: APIRequest): Promise<any>;
    /** Send a request that ends a lease after an interruption, with a short timeout. @param {APIRequest} request */
    cleanUp(request: APIRequest): Promise<any>;
    /** Send a request, and retry it after temporary failures. @param {APIRequest} request @returns {Promise<APIResponse>} */
    send(request: APIRequest): Promise<APIResponse>;
    /**
     * Return the wait for the lock, the queue or the job that a path and an optional key address.
     * @param {string} path @param {unknown} key @param {number} until @param {AbortSignal} [signal]
     */
    waitFor(path: string, key: unknown, until: number, signal?: AbortSignal): Wait;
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
    claim(path: string, query: Record<string, any>, until: number, release: (grant: any) => Promise<unknown>, signal?: AbortSignal, content?: Pick<APIRequest, "body" | "onProgress">): Promise<{
        grant: any;
        age: () => number;
    }>;
}
export type Outcome = {
    value: any;
    ok: boolean;
    version: number | bigint;
    /**
     * an earlier write for the same step was applied instead; see Job.step
     */
    duplicate?: boolean;
};
export type ReadOptions = {
    /**
     * true by default: the read is linearizable and fails without a quorum. If it is false,
     * the read may return stale data. Each page of a listing is a separate read.
     */
    strong?: boolean;
    /**
     * abandons the read, which then throws the signal's reason
     */
    signal?: AbortSignal;
};
export type HeldEntry = HeldLock & {
    update: (value: any, options?: ExtraOptions) => Promise<void>;
};
export type Entries<T = any> = Record<string, T> | Iterable<[any, T]>;
/**
 * The base class of all collections.
 * @template [T=any] the type of the values in events
 */
declare class Collection<T = any> {
    name: string;
    /** @protected */
    protected _transport: Transport;
    /** @protected */
    protected _path: string;
    /** @param {Transport} transport @param {string} kind @param {string} name */
    constructor(transport: Transport, kind: string, name: string);
    /**
     * Return a copy whose write is a step.
     * @param {StepQuery} query @param {StepUses} steps @returns {this}
     */
    _forStep(query: StepQuery, steps: StepUses): this;
    /** @protected @param {ReadOptions & Record<string, any>} [query] @param {string} [path] */
    protected _read({ strong, signal, ...query }?: ReadOptions & Record<string, any>, path?: string): Promise<any>;
    /** @protected @param {string} method @param {string} path @param {Partial<APIRequest>} [request] @returns {Promise<Outcome>} */
    protected _write(method: string, path: string, request?: Partial<APIRequest>): Promise<Outcome>;
    /** @protected @param {string} part @param {ReadOptions & Record<string, any>} query @returns {AsyncGenerator<any, void, void>} */
    protected _pages(part: string, { strong, signal, ...query }: ReadOptions & Record<string, any>): AsyncGenerator<any, void, void>;
    /** Remove all elements. The result's value is the number removed. @param {ExtraOptions} [options] */
    clear(options?: ExtraOptions): Promise<Outcome>;
    /**
     * Yield the current contents and then each change. See Network.follow.
     * @param {FollowOptions} [options] @returns {AsyncGenerator<Event<T>, void, void>}
     */
    follow(options?: FollowOptions): AsyncGenerator<Event<T>, void, void>;
}
/**
 * A replicated map. A key is a string, or the JSON form of the map's Go key type.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; see Queue
 * @extends {Collection<T>}
 */
declare class MosaikMap<T extends Bound[0] = any, Bound extends [any] = [any]> extends Collection<T> {
    /**
     * Return the value of a key, or undefined.
     * @param {any} key @param {ReadOptions} [options] @returns {Promise<T | undefined>}
     */
    get(key: any, { strong, signal, ...unknown }?: ReadOptions): Promise<T | undefined>;
    /**
     * Return the values of several keys at one point in time, in the same order, with undefined for a missing key. The keys
     * must fit into a URL, and the entries into 4 MiB.
     * @param {Iterable<any>} keys @param {ReadOptions} [options] @returns {Promise<(T | undefined)[]>}
     */
    getMany(keys: Iterable<any>, { strong, signal, ...unknown }?: ReadOptions): Promise<(T | undefined)[]>;
    /**
     * Set the value of a key. It expires after ttl, unless that is 0.
     * @param {any} key @param {T} value @param {CallOptions & {ttl?: number}} [options]
     */
    put(key: any, value: T, { ttl, signal, ...unknown }?: CallOptions & {
        ttl?: number;
    }): Promise<Outcome>;
    /**
     * Create an entry, call run, remove the entry, and return run's result. The options and errors are the same as for
     * Network.lock, except that wait is 0 by default: if the key exists, the error has the code "aborted".
     *
     * Change the value with held.update. Any other write to the entry ends the lease, and the next renewal aborts
     * held.signal.
     *
     * @template R
     * @param {any} key @param {T} value @param {(held: HeldEntry) => Promise<R> | R} run @param {LockOptions} [options]
     */
    putEphemeral<R>(key: any, value: T, run: (held: HeldEntry) => Promise<R> | R, { wait, lease, signal, ...unknown }?: LockOptions): Promise<R>;
    /**
     * Create an entry with a lease that the program renews, and return the token that identifies the lease.
     *
     * The lease lasts from 100 ms to one hour; count it from the start of the call. The entry is removed 2 s after the
     * lease expires. If the key exists, the error has the code "aborted". Any process can use the token, which is not a
     * fencing token. After an error with the effect "unknown", an entry without an owner can block the key until it is
     * removed.
     *
     * @param {any} key @param {T} value @param {number} lease @param {ExtraOptions} [options] @returns {Promise<string>}
     */
    putLeased(key: any, value: T, lease: number, options?: ExtraOptions): Promise<string>;
    /**
     * Replace the value of an entry from putLeased without extending its lease. See extendLease for errors.
     * @param {string} token @param {T} value @param {ExtraOptions} [options]
     */
    updateLeased(token: string, value: T, options?: ExtraOptions): Promise<void>;
    /**
     * Restart the lease of an entry from putLeased. This causes no event, and works when disks are full.
     *
     * If the lease has ended, or the entry was overwritten or deleted, the error has the code "aborted". Then stop acting
     * as the owner, and call releaseLease to free the key sooner. That call can also throw "aborted", which the program
     * can ignore.
     *
     * @param {string} token @param {number} lease @param {ExtraOptions} [options]
     */
    extendLease(token: string, lease: number, options?: ExtraOptions): Promise<void>;
    /**
     * Remove an entry from putLeased. If the lease has already ended, the error has the code "aborted".
     * @param {string} token @param {ExtraOptions} [options]
     */
    releaseLease(token: string, options?: ExtraOptions): Promise<void>;
    /**
     * Add to a number, and return the sum. ttl applies only to a new entry.
     * @param {any} key @param {number | bigint} [amount] @param {CallOptions & {ttl?: number}} [options]
     */
    add(key: any, amount?: number | bigint, { ttl, signal, ...unknown }?: CallOptions & {
        ttl?: number;
    }): Promise<any>;
    /**
     * Atomically replace a value with change(value), and return the new value. change receives undefined if the key has
     * no value. It is called again if another write interferes. The entry keeps its TTL; use txn to set one.
     *
     * After a conflict, the updates of a key in this process take turns. Each waits at most 1 s for its turn.
     * @param {any} key @param {(value: T | undefined) => T | Promise<T>} change @param {CallOptions} [options]
     * @returns {Promise<T>}
     */
    update(key: any, change: (value: T | undefined) => T | Promise<T>, options?: CallOptions): Promise<T>;
    /**
     * Write and delete several keys atomically, if the keys in expect have those values and none in absent exists. If a
     * condition fails, nothing is written, the result's ok is false, and its value is the key of that condition. ttl
     * applies to the entries in put. add has numbers to add to the values of keys.
     * @param {CallOptions & {expect?: Entries<T>, absent?: any[], add?: Entries, put?: Entries<T>, delete?: any[], ttl?: number}} write
     * @param {ExtraOptions} [options] @returns {Promise<Outcome>}
     */
    txn({ expect, absent, add, put, delete: deleted, ttl, signal, ...unknown }: CallOptions & {
        expect?: Entries<T>;
        absent?: any[];
        add?: Entries;
        put?: Entries<T>;
        delete?: any[];
        ttl?: number;
    }, options?: ExtraOptions): Promise<Outcome>;
    /** Remove a key. The result's ok reports whether it existed. @param {any} key @param {ExtraOptions} [options] */
    delete(key: any, options?: ExtraOptions): Promise<Outcome>;
    /**
     * Atomically remove the keys that start with a non-empty prefix. The result's value is their number.
     * @param {string} prefix @param {ExtraOptions} [options]
     */
    deletePrefix(prefix: string, options?: ExtraOptions): Promise<Outcome>;
    /**
     * Yield [key, value] in key order.
     * @param {ReadOptions & {prefix?: string}} [options] @returns {AsyncGenerator<[any, T], void, void>}
     */
    items({ prefix, strong, signal, ...unknown }?: ReadOptions & {
        prefix?: string;
    }): AsyncGenerator<[any, T], void, void>;
    /**
     * Yield the value of a key and then its changes. See Network.follow.
     * @param {any} key @param {FollowOptions} [options] @returns {AsyncGenerator<Event<T>, void, void>}
     */
    followKey(key: any, options?: FollowOptions): AsyncGenerator<Event<T>, void, void>;
    /**
     * Yield the entries whose keys start with a prefix, and then their changes. See Network.follow.
     * @param {string} prefix @param {FollowOptions} [options] @returns {AsyncGenerator<Event<T>, void, void>}
     */
    followPrefix(prefix: string, options?: FollowOptions): AsyncGenerator<Event<T>, void, void>;
}
/** A replicated set. */
declare class MosaikSet extends Collection {
    /** Report whether the set contains an element. @param {any} element @param {ReadOptions} [options] */
    has(element: any, { strong, signal, ...unknown }?: ReadOptions): Promise<boolean>;
    /**
     * Add an element with an optional TTL, and return whether it is new.
     * @param {any} element @param {CallOptions & {ttl?: number}} [options]
     */
    add(element: any, { ttl, signal, ...unknown }?: CallOptions & {
        ttl?: number;
    }): Promise<boolean>;
    /** Remove an element and return whether it existed. @param {any} element @param {ExtraOptions} [options] */
    remove(element: any, options?: ExtraOptions): Promise<boolean>;
    /** Yield the elements in order. @param {ReadOptions & {prefix?: string}} [options] */
    items({ prefix, strong, signal, ...unknown }?: ReadOptions & {
        prefix?: string;
    }): AsyncGenerator<any, void, void>;
}
/** A replicated list. Positions start at 0. */
declare class List extends Collection {
    /** Add an element at the end. @param {any} value @param {ExtraOptions} [options] */
    append(value: any, options?: ExtraOptions): Promise<Outcome>;
    /** Return the element at a position, or undefined. @param {number} position @param {ReadOptions} [options] */
    get(position: number, { strong, signal, ...unknown }?: ReadOptions): Promise<any>;
    /** Replace the element at a position. @param {number} position @param {any} value @param {ExtraOptions} [options] */
    put(position: number, value: any, options?: ExtraOptions): Promise<Outcome>;
    /** Insert an element before a position. @param {number} position @param {any} value @param {ExtraOptions} [options] */
    insert(position: number, value: any, options?: ExtraOptions): Promise<Outcome>;
    /** Remove the element at a position. @param {number} position @param {ExtraOptions} [options] */
    delete(position: number, options?: ExtraOptions): Promise<Outcome>;
    /**
     * Remove the first or last element. ok is false if the list was empty.
     * @param {CallOptions & {last?: boolean}} [options]
     */
    pop({ last, signal, ...unknown }?: CallOptions & {
        last?: boolean;
    }): Promise<Outcome>;
    /** Yield the elements in order. @param {ReadOptions} [options] */
    items({ strong, signal, ...unknown }?: ReadOptions): AsyncGenerator<any, void, void>;
}
/** A single replicated value. */
declare class Cell extends Collection {
    /** Return the value, or undefined. @param {ReadOptions} [options] */
    get({ strong, signal, ...unknown }?: ReadOptions): Promise<any>;
    /** Set the value. @param {any} value @param {ExtraOptions} [options] */
    put(value: any, options?: ExtraOptions): Promise<Outcome>;
    /** Add to a number, and return the sum. @param {number | bigint} [amount] @param {ExtraOptions} [options] */
    add(amount?: number | bigint, options?: ExtraOptions): Promise<any>;
    /** Remove the value. @param {ExtraOptions} [options] */
    clear(options?: ExtraOptions): Promise<Outcome>;
}
/** A stream of items. */
declare class Stream {
    #private;
    name: string;
    /** @param {Transport} transport @param {string} name */
    constructor(transport: Transport, name: string);
    /**
     * Publish an item. This waits until the stream has a consumer, and fails with the code "unavailable" and the effect
     * "none" if it has none within the timeout. It does not fail over once the item is sent.
     * @param {any} item @param {ExtraOptions} [options] @returns {Promise<void>}
     */
    send(item: any, options?: ExtraOptions): Promise<void>;
    /** Yield items and gaps as events. See Network.follow. @param {FollowOptions} [options] */
    follow(options?: FollowOptions): AsyncGenerator<Event<any>, void, void>;
    /**
     * Yield the items that are published from now on. A warning is logged when items are lost or the stream has no
     * producer.
     * @param {FollowOptions} [options] @returns {AsyncGenerator<any, void, unknown>}
     */
    items(options?: FollowOptions): AsyncGenerator<any, void, unknown>;
}
export type JobPolicy = {
    /**
     * attempts before a job becomes a dead letter; unlimited by default
     */
    maxAttempts?: number;
    /**
     * before the first retry; 1 s by default
     */
    backoff?: number;
    /**
     * 5 minutes by default
     */
    maxBackoff?: number;
    /**
     * growth of the backoff per attempt; 2 by default
     */
    multiplier?: number;
    /**
     * fraction by which a backoff varies; 0.25 by default
     */
    jitter?: number;
    /**
     * how long dead letters are kept; unlimited by default
     */
    failedTTL?: number;
    /**
     * number of dead letters that are kept; docs/reference/jobs.md describes the default
     */
    maxFailed?: number;
    /**
     * how long completed jobs and their results are kept; none are by default
     */
    resultTTL?: number;
    /**
     * limit of their total size; 64 MiB by default
     */
    maxResultBytes?: number;
};
export type CollectionConfig = {
    /**
     * limit of the size in bytes; 0 means no limit
     */
    quota?: number;
    /**
     * limit of the elements of a list or queue; 0 means no limit
     */
    bound?: number;
    /**
     * for a queue
     */
    policy?: JobPolicy;
    /**
     * how much a log keeps; 0 means no limit
     */
    keepBytes?: number;
    /**
     * how long a log keeps an item; 0 means no limit
     */
    keepFor?: number;
};
export type CollectionKind = "map" | "set" | "list" | "cell" | "once" | "queue" | "log" | "lock" | "keyedlock";
export type CollectionInfo = CollectionConfig & {
    kind: string;
    name: string;
    source: string;
    state: string;
};
export type Claimed = {
    grant: any;
    age: () => number;
};
export type Loss = Record<string, any>;
export type Completion = {
    entry: {
        id: string;
        result?: unknown;
    };
    separately: () => Promise<void>;
};
export type Sender = {
    worker: string;
    sequences: number[];
    sending?: Promise<void>;
};
/** Tracks whether a response has shown that the consumer exists. Later requests then fail if it is missing. */
declare class Existence {
    #private;
    confirmed: boolean;
    /** Return the parameters for the next request that could create the consumer. @returns {{existing?: string}} */
    query(): {
        existing?: string;
    };
    /**
     * Report whether the request must be repeated, because a server of v0.14 has rejected the parameter.
     * @param {unknown} error
     */
    noteRejection(error: unknown): boolean;
}
export type PoolOptions = {
    /**
     * the number of handlers that run concurrently
     */
    workers?: number;
    /**
     * drains the pool: it starts no further handlers, and returns when all have returned
     */
    signal?: AbortSignal;
    /**
     * how long the pool drains before it aborts the handlers' signals; 25 s by default
     */
    gracePeriod?: number;
};
export type Task = {
    /**
     * limits the handler
     */
    timeout: number;
    /**
     * runs the handler with the signal
     * of handler, which it aborts if the lease is lost, and sends the result; stopped is aborted at the end of the grace period
     */
    process: (handler: AbortController, stopped: AbortSignal) => Promise<void>;
    /**
     * gives back a task that arrived too late to start
     */
    release: () => Promise<void>;
};
export type JobOptions = {
    key?: any;
    priority?: any;
    delay?: number;
    unique?: boolean;
    uniqueFor?: number;
};
export type JobSpec<T = any> = JobOptions & {
    value: T;
};
export type Trace = {
    traceparent?: string;
    tracestate?: string;
    baggage?: string;
};
export type Job<T = any> = {
    key: any;
    value: T;
    priority: any;
    attempt: number;
    /**
     * the time of the push, in RFC 3339 format
     */
    enqueued: string;
    /**
     * the error message of the latest failed attempt
     */
    lastError: string;
    /**
     * the innermost stack frames of that attempt, if it has any
     */
    traceback?: string;
    /**
     * the trace context of the push, which doneAndEnqueue passes on to the next jobs
     */
    trace: Trace;
    /**
     * aborted when another worker may get the job, when a renewal finds that the job was
     * replaced or removed, at the pool's timeout, and at the end of its grace period
     */
    signal: AbortSignal;
    /**
     * returns a collection or a log for one write, which happens once for this job
     */
    step: Step;
    /**
     * requests an ID that is the same in all attempts and differs for every other job, even
     * one with the same key. Use it as the idempotency key for an external API.
     */
    id: () => Promise<string>;
    /**
     * completes the job and adds
     * the next jobs to the same queue in one atomic write, and returns their keys. If the server rejects the write, for
     * example because the queue is full, that error is a failed attempt. The handler's return value is then ignored.
     */
    doneAndEnqueue: (next: JobSpec<T>[], options?: {
        result?: any;
    }) => Promise<any[]>;
};
export type JobHandler<T = any> = ((job: Job<T>) => unknown) | URL | string;
export type JobPoolOptions = PoolOptions & {
    lease?: number;
    timeout?: number;
    processes?: number;
    maxJobsPerChild?: number;
};
export type PushOptions = CallOptions & {
    priority?: any;
    delay?: number;
    trace?: Trace;
};
/**
 * @typedef {{traceparent?: string, tracestate?: string, baggage?: string}} Trace The W3C headers of a trace context.
 */
/**
 * @template [T=any]
 * @typedef {object} Job A claimed job.
 * @property {any} key
 * @property {T} value
 * @property {any} priority
 * @property {number} attempt
 * @property {string} enqueued the time of the push, in RFC 3339 format
 * @property {string} lastError the error message of the latest failed attempt
 * @property {string} [traceback] the innermost stack frames of that attempt, if it has any
 * @property {Trace} trace the trace context of the push, which doneAndEnqueue passes on to the next jobs
 * @property {AbortSignal} signal aborted when another worker may get the job, when a renewal finds that the job was
 *   replaced or removed, at the pool's timeout, and at the end of its grace period
 * @property {Step} step returns a collection or a log for one write, which happens once for this job
 * @property {() => Promise<string>} id requests an ID that is the same in all attempts and differs for every other job, even
 *   one with the same key. Use it as the idempotency key for an external API.
 * @property {(next: JobSpec<T>[], options?: {result?: any}) => Promise<any[]>} doneAndEnqueue completes the job and adds
 *   the next jobs to the same queue in one atomic write, and returns their keys. If the server rejects the write, for
 *   example because the queue is full, that error is a failed attempt. The handler's return value is then ignored.
 */
/**
 * @template [T=any]
 * @typedef {((job: Job<T>) => unknown) | URL | string} JobHandler A function or, with the option processes, the URL or the
 *   path of a module whose default export is that function. The module may also export the functions onChildStart and
 *   onChildExit, which each child awaits before its first job and before a normal exit.
 */
/**
 * @typedef {PoolOptions & {lease?: number, timeout?: number, processes?: number, maxJobsPerChild?: number}} JobPoolOptions
 *   lease (30 s by default) is how long a job stays hidden from other workers after this process has crashed. timeout
 *   limits each attempt. processes replaces workers, and a child is replaced after maxJobsPerChild jobs.
 *
 * @typedef {CallOptions & {priority?: any, delay?: number, trace?: Trace}} PushOptions The queue passes trace on to the worker.
 */
/**
 * A replicated job queue. The job with the highest priority is claimed first.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; it gives InstanceType<typeof Queue> values of type any instead of unknown
 */
declare class Queue<T extends Bound[0] = any, Bound extends [any] = [any]> extends Collection {
    /**
     * Add a job and return its key, which is random by default. A job with the same key is replaced.
     * If a bounded queue is full, wait for room until the timeout, and then throw the code resource_exhausted. With evict,
     * the queue instead drops its newest waiting job of the lowest priority, which may be this one.
     * @param {T} value @param {PushOptions & {key?: any, evict?: boolean}} [options] @returns {Promise<any>}
     */
    push(value: T, { key, evict, ...options }?: PushOptions & {
        key?: any;
        evict?: boolean;
    }): Promise<any>;
    /**
     * Add a job and return true, unless a job with this key is waiting or running, or was completed within uniqueFor.
     * If a dead letter has the key, throw the code already_exists.
     * @param {T} value @param {PushOptions & {key: any, uniqueFor?: number}} options
     */
    pushUnique(value: T, { key, uniqueFor, ...options }: PushOptions & {
        key: any;
        uniqueFor?: number;
    }): Promise<boolean>;
    /**
     * Return the value of a job, or undefined.
     * @param {any} key @param {ReadOptions} [options] @returns {Promise<T | undefined>}
     */
    get(key: any, { strong, signal, ...unknown }?: ReadOptions): Promise<T | undefined>;
    /** Remove a job. The result's ok reports whether it existed. @param {any} key @param {ExtraOptions} [options] */
    delete(key: any, options?: ExtraOptions): Promise<Outcome>;
    /** Make a failed (dead-letter) or delayed job ready. @param {any} key @param {ExtraOptions} [options] */
    retry(key: any, options?: ExtraOptions): Promise<Outcome>;
    /** Make all dead letters ready, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
    retryFailed(options?: ExtraOptions): Promise<number>;
    /** Remove all dead letters, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
    purgeFailed(options?: ExtraOptions): Promise<number>;
    /**
     * Yield jobs in dequeue order, with key, value, priority, state and attempts. The queue adds enqueued,
     * last_error, traceback and failed_at where they apply.
     * @param {ReadOptions & {state?: "ready" | "delayed" | "taken" | "failed"}} [options]
     */
    items({ state, strong, signal, ...unknown }?: ReadOptions & {
        state?: "ready" | "delayed" | "taken" | "failed";
    }): AsyncGenerator<any, void, void>;
    /**
     * Return the number of jobs in each state, and the other statistics that docs/reference/http-jobs.md lists.
     * @param {ExtraOptions} [options]
     */
    stats(options?: ExtraOptions): Promise<any>;
    /**
     * Return the state of a job, with attempts and any last_error, traceback, until, finished_at and result. The state
     * is "ready", "delayed", "taken", "failed", "completed" or "unknown".
     * @param {any} key @param {ExtraOptions} [options]
     */
    status(key: any, options?: ExtraOptions): Promise<any>;
    /**
     * Wait until a job is completed, and return what its handler has returned. The policy needs a resultTTL.
     *
     * Throw JobFailedError if the job becomes a dead letter. The code of any other error is "not_found" if the queue does
     * not know the key, and "deadline_exceeded" after the timeout.
     * @param {any} key @param {{timeout?: number, signal?: AbortSignal}} [options] @returns {Promise<any>}
     */
    result(key: any, { timeout, signal, ...unknown }?: {
        timeout?: number;
        signal?: AbortSignal;
    }): Promise<any>;
    /**
     * Store a schedule, so that the queue itself enqueues a job with the value once for each tick.
     *
     * Give either a cron expression with an IANA time zone (UTC by default), or an interval. After an outage, the latest
     * catchUp ticks are enqueued. A job's key is key or name, "@" and the tick, unless the job is unique. Repeating the call
     * is harmless. docs/reference/jobs.md has the details.
     * @param {string} name @param {T} value
     * @param {JobOptions & CallOptions & {cron?: string, timeZone?: string, every?: number, catchUp?: number}} options
     */
    setSchedule(name: string, value: T, { cron, timeZone, every, catchUp, signal, ...options }: JobOptions & CallOptions & {
        cron?: string;
        timeZone?: string;
        every?: number;
        catchUp?: number;
    }): Promise<void>;
    /**
     * Return the stored schedules with their ticks, `last_job` and `skip_reason`; see docs/reference/jobs.md.
     * @param {ExtraOptions} [options] @returns {Promise<any[]>}
     */
    schedules(options?: ExtraOptions): Promise<any[]>;
    /**
     * Pause a schedule, and return whether it exists. The ticks during the pause are skipped.
     * @param {string} name @param {ExtraOptions} [options]
     */
    pauseSchedule(name: string, options?: ExtraOptions): Promise<boolean>;
    /** Resume a schedule, and return whether it exists. @param {string} name @param {ExtraOptions} [options] */
    resumeSchedule(name: string, options?: ExtraOptions): Promise<boolean>;
    /** Remove a schedule, and return whether it existed. @param {string} name @param {ExtraOptions} [options] */
    deleteSchedule(name: string, options?: ExtraOptions): Promise<boolean>;
    /**
     * Stop all workers from claiming jobs. The queue still accepts jobs, and running jobs continue.
     * @param {ExtraOptions} [options]
     */
    pause(options?: ExtraOptions): Promise<void>;
    /** Resume a paused queue. @param {ExtraOptions} [options] */
    resume(options?: ExtraOptions): Promise<void>;
    /**
     * Remove all jobs. forgetCompleted also removes the results, and the keys that uniqueFor would skip.
     * @param {CallOptions & {forgetCompleted?: boolean}} [options]
     */
    clear({ forgetCompleted, signal, ...unknown }?: CallOptions & {
        forgetCompleted?: boolean;
    }): Promise<Outcome>;
    /**
     * Remove all jobs in a state, and return their number.
     * @param {"ready" | "delayed" | "failed" | "completed"} state @param {ExtraOptions} [options] @returns {Promise<number>}
     */
    purge(state: "ready" | "delayed" | "failed" | "completed", options?: ExtraOptions): Promise<number>;
    /** Make all delayed jobs ready, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
    retryDelayed(options?: ExtraOptions): Promise<number>;
    /**
     * Make the failed and delayed jobs with these keys ready, and return their number.
     * @param {any[]} keys @param {ExtraOptions} [options] @returns {Promise<number>}
     */
    retryMany(keys: any[], options?: ExtraOptions): Promise<number>;
    /**
     * Remove the jobs with these keys, and return their number.
     * @param {any[]} keys @param {ExtraOptions} [options] @returns {Promise<number>}
     */
    deleteMany(keys: any[], options?: ExtraOptions): Promise<number>;
    /** Return the queue's retry policy. @param {ExtraOptions} [options] */
    policy(options?: ExtraOptions): Promise<JobPolicy>;
    /**
     * Replace the queue's retry policy.
     * @param {JobPolicy} policy @param {ExtraOptions} [options]
     */
    setPolicy(policy: JobPolicy, options?: ExtraOptions): Promise<void>;
    /**
     * Call handler for each job, for up to workers jobs at a time (1 by default), and renew the leases of running jobs.
     *
     * A job is completed when its handler returns. An exception is logged and is a failed attempt, which the queue retries
     * according to its policy. The handler can also throw PermanentError or Snooze.
     *
     * A handler cannot be interrupted, so it should pass job.signal on to what it awaits. An exception after the grace
     * period releases the job without using an attempt. If a handler is still running 1 to 5 s after its timeout, the pool
     * logs that and fails the attempt. The handler keeps its worker, but the pool does not wait for it after the grace period.
     *
     * In Node.js, the option processes runs the handlers in that many child processes, while this process renews the
     * leases. A child is killed at the timeout, at the end of the grace period, and when its job is lost. A child that
     * crashes or exits costs its job one attempt. The pool drains and throws if a child cannot import the handler.
     *
     * The pool waits during outages. It drains and throws if the queue was never found, if it is deleted, or if access is
     * denied.
     *
     * @param {JobHandler<T>} handler @param {JobPoolOptions} [options]
     */
    runPool(handler: JobHandler<T>, options?: JobPoolOptions): Promise<void>;
    /**
     * This is runPool with an unlimited grace period by default, so aborting the signal does not affect a running job.
     * @param {JobHandler<T>} handler @param {JobPoolOptions} [options]
     */
    work(handler: JobHandler<T>, options?: JobPoolOptions): Promise<void>;
}
export type Batch<T = any> = LogItem<T>[] & {
    step: Step;
};
export type BatchHandler<T = any> = (items: Batch<T>, context: {
    signal: AbortSignal;
}) => unknown;
export type StageOptions = {
    /**
     * the maximum number of items in a batch, 1,000 by default
     */
    batchSize?: number;
    /**
     * 30 s by default. If this program crashes, a standby takes over after that time.
     */
    lease?: number;
    /**
     * stops the stage
     */
    signal?: AbortSignal;
};
export type Position = number | string | Date;
export type Span = {
    first: number;
    last: number;
    duplicate?: boolean;
};
export type LogItem<T = any> = {
    offset: number;
    value: T;
    /**
     * of the append, in RFC 3339 format
     */
    time: string;
    /**
     * the position just after this item; unlike an offset, it detects a changed history
     */
    resume: string;
    /**
     * the trace context of the append
     */
    trace?: Trace;
    /**
     * why the server cannot render the value as JSON; value is then undefined
     */
    error?: string;
};
export type AppendOptions = {
    source?: string;
    sequence?: number | bigint;
    /**
     * the number of the source's previous append. If the log does not have it, as
     * after a restore, the append fails with the code "aborted".
     */
    previous?: number | bigint;
    trace?: Trace;
    /**
     * see CallOptions
     */
    signal?: AbortSignal;
};
export type LogReadOptions = {
    /**
     * If the retention policy has removed unread items, log a warning and continue with the
     * oldest item. By default, the reader throws a TrimmedError.
     */
    skipTrimmed?: boolean;
    /**
     * stops the reader
     */
    signal?: AbortSignal;
};
export type HeldCursor<T = any> = {
    /**
     * yields the items after the
     * latest commit. It yields nothing while the lease cannot be renewed, and throws if the cursor is lost.
     */
    tail: (options?: LogReadOptions) => AsyncGenerator<LogItem<T>, void, void>;
    /**
     * records that this item and all earlier ones are finished. It waits
     * during outages.
     */
    commit: (item: LogItem, options?: ExtraOptions) => Promise<void>;
    /**
     * aborted when another reader may hold the cursor. A signal cannot be reset, so if the
     * program has read this property, tail throws after an outage that outlasts the lease.
     */
    signal: AbortSignal;
};
/**
 * A durable, append-only log.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; see Queue
 */
declare class Log<T extends Bound[0] = any, Bound extends [any] = [any]> {
    #private;
    name: string;
    /** @param {Transport} transport @param {string} name */
    constructor(transport: Transport, name: string);
    /**
     * Return a copy whose write is a step.
     * @param {StepQuery} query @param {StepUses} steps @returns {Log<T>}
     */
    _forStep(query: StepQuery, steps: StepUses): Log<T>;
    /** Append an item. @param {T} value @param {AppendOptions} [options] */
    append(value: T, options?: AppendOptions): Promise<Span>;
    /**
     * Append items atomically, up to about 4 MiB. A full log throws a LogFullError.
     * @param {T[]} values @param {AppendOptions} [options] @returns {Promise<Span>}
     */
    appendBatch(values: T[], options?: AppendOptions): Promise<Span>;
    /**
     * Append items like appendBatch if the first one gets the offset next, and return undefined otherwise. Such a call does
     * not use up its sequence number.
     * @param {number | bigint} next @param {T[]} values @param {AppendOptions} [options] @returns {Promise<Span | undefined>}
     */
    appendIf(next: number | bigint, values: T[], options?: AppendOptions): Promise<Span | undefined>;
    /**
     * Return the highest sequence number that the log has accepted from a source, or undefined.
     * @param {string} source @param {ExtraOptions} [options] @returns {Promise<number | bigint | undefined>}
     */
    sequence(source: string, options?: ExtraOptions): Promise<number | bigint | undefined>;
    /**
     * Yield the items from start up to, but not including, end.
     * @param {LogReadOptions & {start?: Position, end?: Position}} [options] @returns {AsyncGenerator<LogItem<T>, void, void>}
     */
    read({ start, end, skipTrimmed, signal, ...unknown }?: LogReadOptions & {
        start?: Position;
        end?: Position;
    }): AsyncGenerator<LogItem<T>, void, void>;
    /**
     * Yield the items from start on, and wait for new ones. After a lost connection, resume at any server.
     * @param {LogReadOptions & {start?: Position}} [options] @returns {AsyncGenerator<LogItem<T>, void, void>}
     */
    tail(options?: LogReadOptions & {
        start?: Position;
    }): AsyncGenerator<LogItem<T>, void, void>;
    /**
     * Wait for the items at a position, and return up to limit of them. Throw when the signal is aborted.
     * @param {string} from @param {number} limit @param {AbortSignal} signal @returns {Promise<LogItem[]>}
     */
    _nextBatch(from: string, limit: number, signal: AbortSignal): Promise<LogItem[]>;
    /**
     * Return the log's offsets (oldest and next), size and retention, and the progress of its cursors and worker groups.
     * @param {ExtraOptions} [options]
     */
    info(options?: ExtraOptions): Promise<any>;
    /**
     * Change the given settings. 0 removes a limit.
     *
     * With keepUnread, the limits remove only the items that all cursors and worker groups have processed, and an append to a
     * full log throws a LogFullError. With initial, only the settings that were never set are changed.
     *
     * @param {CallOptions & {keepBytes?: number, keepFor?: number, keepUnread?: boolean, initial?: boolean}} retention
     * @param {ExtraOptions} [options]
     */
    setRetention({ keepBytes, keepFor, keepUnread, initial, signal, ...unknown }: CallOptions & {
        keepBytes?: number;
        keepFor?: number;
        keepUnread?: boolean;
        initial?: boolean;
    }, options?: ExtraOptions): Promise<void>;
    /**
     * Permanently remove the items before a position, including unread items.
     * @param {Position} before @param {ExtraOptions} [options]
     */
    trim(before: Position, options?: ExtraOptions): Promise<void>;
    /**
     * Return a cursor: a position that the log stores for one reader at a time. lease is the default for its methods run and
     * hold, and wait is the default for hold.
     * @param {string} name @param {{lease?: number, wait?: number}} [options] @returns {Cursor<T>}
     */
    cursor(name: string, { lease, wait, ...unknown }?: {
        lease?: number;
        wait?: number;
    }): Cursor<T>;
    /**
     * Return a worker group, whose members share the items. The first runPool, seek or setPolicy creates it.
     *
     * Items with the same value in the field orderBy, such as "order.account", are processed one at a time and in order.
     * start is the position of a new group, by default the oldest item. With stopAtDeadLetter, which the group stores, the
     * later items of a key wait until its dead letter is retried or purged.
     *
     * If the group has lost items, one pool drains and throws a TrimmedError, and the next one continues with the oldest item.
     * With skipTrimmed, the pool logs a warning and continues instead.
     *
     * @param {string} name
     * @param {{orderBy?: string, start?: Position, stopAtDeadLetter?: boolean, skipTrimmed?: boolean}} [options]
     * @returns {Workers<T>}
     */
    workers(name: string, { orderBy, start, stopAtDeadLetter, skipTrimmed, ...unknown }?: {
        orderBy?: string;
        start?: Position;
        stopAtDeadLetter?: boolean;
        skipTrimmed?: boolean;
    }): Workers<T>;
}
/** The methods that cursors and worker groups share. */
declare class Consumer {
    name: string;
    /** @protected */
    protected _transport: Transport;
    /** @protected */
    protected _path: string;
    /** @param {Transport} transport @param {string} parent @param {string} name */
    constructor(transport: Transport, parent: string, name: string);
    /** @protected @param {string} method @param {string} path @param {Partial<APIRequest>} [request] */
    protected _ask(method: string, path: string, request?: Partial<APIRequest>): Promise<any>;
    /**
     * Return the progress, including the offset of the oldest unfinished item and the lag.
     * @param {ExtraOptions} [options]
     */
    info(options?: ExtraOptions): Promise<any>;
    /**
     * Continue at a position. Current readers and workers lose their leases.
     * @param {Position} to @param {ExtraOptions} [options]
     */
    seek(to: Position, options?: ExtraOptions): Promise<void>;
    /**
     * Delete the stored progress, and return whether there was any. Running calls of runPool and run throw a MosaikError with
     * the code "not_found". A later call creates the consumer.
     * @param {ExtraOptions} [options] @returns {Promise<boolean>}
     */
    delete(options?: ExtraOptions): Promise<boolean>;
}
/**
 * A position that the log stores for one reader at a time.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; see Queue
 */
declare class Cursor<T extends Bound[0] = any, Bound extends [any] = [any]> extends Consumer {
    #private;
    /** @param {Transport} transport @param {string} parent @param {string} name @param {Log} log @param {LockOptions} [defaults] */
    constructor(transport: Transport, parent: string, name: string, log: Log, defaults?: LockOptions);
    /**
     * Wait for the cursor, call run while holding it, and return run's result, as Network.lock does. The next reader repeats
     * the items that were not committed.
     * @template R
     * @param {(cursor: HeldCursor<T>) => Promise<R> | R} run @param {LockOptions} [options]
     */
    hold<R>(run: (cursor: HeldCursor<T>) => Promise<R> | R, options?: LockOptions): Promise<R>;
    /**
     * Wait for the cursor, call handler with batches of items, and commit each batch, until the signal is aborted.
     *
     * Items are processed at least once; batch.step writes their output exactly once. If handler throws a MosaikError because
     * of an outage, a full log or a full disk, the batch is repeated. If the write overlaps an earlier batch or is too large,
     * the batch is split, unless a step may have an outcome for it. Such a batch keeps its bounds for every batchSize. Any
     * other exception ends run without a commit. So does a reused step, even if handler catches its error.
     *
     * run waits during outages, and waits for the cursor again after a takeover or a seek. It throws a TrimmedError for lost
     * items, and a MosaikError for an item without a value; seek beyond them to continue.
     *
     * After the signal is aborted, run waits for handler, and commits the batch if it has succeeded. Without a quorum, run then
     * returns within 3 s, and the batch is delivered again.
     *
     * @param {BatchHandler<T>} handler @param {StageOptions} [options]
     */
    run(handler: BatchHandler<T>, { batchSize, lease, signal, ...unknown }?: StageOptions): Promise<void>;
}
/**
 * A worker group, which processes the items of a log as jobs. The key of a job is the offset of its item.
 * @template {Bound[0]} [T=any] the type of the values, which is not checked at run time
 * @template {[any]} [Bound=[any]] must be omitted; see Queue
 */
declare class Workers<T extends Bound[0] = any, Bound extends [any] = [any]> extends Consumer {
    #private;
    /**
     * @param {Transport} transport @param {string} parent @param {string} name @param {Record<string, any>} query
     * @param {(loss: Loss) => void} reportLoss
     */
    constructor(transport: Transport, parent: string, name: string, query: Record<string, any>, reportLoss: (loss: Loss) => void);
    /**
     * Continue at a position. Current workers lose their leases.
     * @override @param {Position} to @param {ExtraOptions} [options]
     */
    seek(to: Position, options?: ExtraOptions): Promise<void>;
    /** Process the items. See Queue.runPool. @param {JobHandler<T>} handler @param {JobPoolOptions} [options] */
    runPool(handler: JobHandler<T>, options?: JobPoolOptions): Promise<void>;
    /**
     * Yield the dead letters, with offset, value, attempts, last_error, failed_at and any traceback.
     * @param {ExtraOptions} [options] @returns {AsyncGenerator<any, void, void>}
     */
    failed(options?: ExtraOptions): AsyncGenerator<any, void, void>;
    /** Make a dead letter ready, and return whether it existed. @param {number} offset @param {ExtraOptions} [options] */
    retry(offset: number, options?: ExtraOptions): Promise<boolean>;
    /** Make all dead letters ready, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
    retryFailed(options?: ExtraOptions): Promise<number>;
    /** Remove all dead letters, and return their number. @param {ExtraOptions} [options] @returns {Promise<number>} */
    purgeFailed(options?: ExtraOptions): Promise<number>;
    /** Return the retry policy. @param {ExtraOptions} [options] */
    policy(options?: ExtraOptions): Promise<JobPolicy>;
    /**
     * Replace the retry policy, which applies to all workers of the group.
     * @param {JobPolicy} policy @param {ExtraOptions} [options]
     */
    setPolicy(policy: JobPolicy, options?: ExtraOptions): Promise<void>;
}
/** The bearer token. One from a function or a file is read again after a server has rejected it. */
declare class Token {
    #private;
    value: string;
    accepted: boolean;
    /**
     * @param {string | (() => string | Promise<string>) | null | undefined} token @param {string} file
     * @param {string | undefined} inURL
     */
    constructor(token: string | (() => string | Promise<string>) | null | undefined, file: string, inURL: string | undefined);
    /** Record that a server has rejected a value, and return whether the token can change. @param {string} value */
    reject(value: string): boolean;
    /** Make the next request read the token if half of the time from the last read to its expiry has passed. */
    renewEarly(): void;
    /** Start to read the token if it is unknown or was rejected. Only a failure of the first read is thrown. */
    refresh(): Promise<void> | undefined;
}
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
declare class Cluster {
    #private;
    token: Token;
    timeout: number;
    defaultTimeout: boolean;
    /** @type {Server[]} */
    servers: Server[];
    limits: Limits;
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
export type ServedFunction = (argument: any, call: {
    signal: AbortSignal;
}) => unknown;
export type SourceOptions = {
    /**
     * has no effect
     */
    strictSteps?: boolean;
};
/**
 * @typedef {object} SourceOptions The options of a queue or a log.
 * @property {boolean} [strictSteps] has no effect
 */
/**
 * Return a client for a network. No connection is opened until the first request.
 *
 * address is the URL of a server or a proxy, and may include the token. Several URLs are given as an array or separated
 * by commas. The client starts with the first, and stays with the server that responded last. address defaults to the
 * server that this file was loaded from, then to $MOSAIK_WEB_URL, and then to http://127.0.0.1:7070.
 *
 * @param {string | string[]} [address]
 * @param {ConnectOptions} [options]
 */
declare function connect(address?: string | string[], options?: ConnectOptions): Network;
/** A client for a network. See connect. */
declare class Network {
    /** @private */
    private _transport;
    /** @param {string | string[]} [address] @param {ConnectOptions} [options] */
    constructor(address?: string | string[], options?: ConnectOptions);
    /**
     * Return a map. Like the other handles, it sends no request and does not create the collection.
     * Assign it to a variable of type `MosaikMap<T>` to give its values a type.
     * @param {string} name
     * @returns {MosaikMap}
     */
    map(name: string): MosaikMap;
    /** Return a set. @param {string} name */
    set(name: string): MosaikSet;
    /** Return a list, which is called a vec in Go. @param {string} name */
    list(name: string): List;
    /** Return a cell, which holds a single value. @param {string} name */
    cell(name: string): Cell;
    /** Return a write-once cell. The ok of put reports whether that write set the value. @param {string} name */
    once(name: string): Cell;
    /**
     * Return a job queue whose values have the type T.
     * @template [T=any]
     * @overload
     * @param {string} name
     * @param {SourceOptions} [options]
     * @returns {Queue<T>}
     */
    /**
     * Return a job queue. With this overload, ReturnType yields Queue<any> instead of Queue<unknown>.
     * @overload
     * @param {string} name
     * @param {SourceOptions} [options]
     * @returns {Queue}
     */
    /** @param {string} name @param {SourceOptions} [options] */
    queue<T = any>(name: string, options?: SourceOptions): Queue<T>;
    /**
     * Return a job queue whose values have the type T.
     * @template [T=any]
     * @overload
     * @param {string} name
     * @param {SourceOptions} [options]
     * @returns {Queue<T>}
     */
    /**
     * Return a job queue. With this overload, ReturnType yields Queue<any> instead of Queue<unknown>.
     * @overload
     * @param {string} name
     * @param {SourceOptions} [options]
     * @returns {Queue}
     */
    /** @param {string} name @param {SourceOptions} [options] */
    queue(name: string, options?: SourceOptions): Queue;
    /**
     * Return a durable log. Assign it to a variable of type `Log<T>` to give its items a type.
     * @param {string} name
     * @param {SourceOptions} [options]
     * @returns {Log}
     */
    log(name: string, options?: SourceOptions): Log;
    /** Return a stream. @param {string} name */
    stream(name: string): Stream;
    /**
     * Acquire a lock, call run while holding it, and return run's result. If the lock does not become free in time, the
     * error has the code "aborted".
     *
     * After run has returned, lock throws a MosaikError if the lock was lost (code "aborted") or could not be released.
     * An exception from run takes precedence.
     *
     * @template T
     * @param {string} name @param {(held: HeldLock) => Promise<T> | T} run @param {LockOptions} [options]
     */
    lock<T>(name: string, run: (held: HeldLock) => Promise<T> | T, options?: LockOptions): Promise<T>;
    /**
     * Hold the lock for one key of a keyed lock. Different keys are independent. See lock.
     *
     * @template T
     * @param {string} name @param {any} key @param {(held: HeldLock) => Promise<T> | T} run @param {LockOptions} [options]
     */
    keyedLock<T>(name: string, key: any, run: (held: HeldLock) => Promise<T> | T, options?: LockOptions): Promise<T>;
    /**
     * Create a collection of JSON values on all nodes, and wait until it is usable. If it exists with the same settings,
     * this does nothing. If it has other settings, the error has the code "already_exists".
     *
     * @template {string} K keeps the editor's suggestions without requiring a Record over kind to list every kind
     * @param {K | CollectionKind | (string & {})} kind @param {string} name @param {CollectionConfig} [config]
     * @param {ExtraOptions} [options]
     */
    createCollection<K extends string>(kind: K | CollectionKind | (string & {}), name: string, config?: CollectionConfig, options?: ExtraOptions): Promise<CollectionInfo>;
    /**
     * Change the given settings of a collection. 0 removes a limit.
     * @template {string} K
     * @param {K | CollectionKind | (string & {})} kind @param {string} name @param {CollectionConfig} config
     * @param {ExtraOptions} [options]
     */
    configureCollection<K extends string>(kind: K | CollectionKind | (string & {}), name: string, config: CollectionConfig, options?: ExtraOptions): Promise<CollectionInfo>;
    /**
     * Return the collections that the nodes serve and the token may read.
     * @param {ExtraOptions} [options] @returns {Promise<CollectionInfo[]>}
     */
    listCollections(options?: ExtraOptions): Promise<CollectionInfo[]>;
    /**
     * Delete a collection and its contents from all nodes, and return whether it existed.
     * @template {string} K
     * @param {K | CollectionKind | (string & {})} kind @param {string} name @param {ExtraOptions} [options] @returns {Promise<boolean>}
     */
    deleteCollection<K extends string>(kind: K | CollectionKind | (string & {}), name: string, options?: ExtraOptions): Promise<boolean>;
    /**
     * Call a function on a node that serves it, and return its result. The function runs at most once. If the server fails
     * during the call, the error has the effect "unknown".
     *
     * @param {string} name @param {any} [argument] @param {CallOptions & {timeout?: number}} [options]
     */
    call(name: string, argument?: any, { timeout, signal, ...unknown }?: CallOptions & {
        timeout?: number;
    }): Promise<any>;
    /**
     * Call a streaming function and yield its items as they arrive.
     * @param {string} name @param {any} [argument] @param {{signal?: AbortSignal}} [options]
     */
    callStream(name: string, argument?: any, { signal, ...unknown }?: {
        signal?: AbortSignal;
    }): AsyncGenerator<any, void, void>;
    /**
     * Serve a function to callers in any language, for up to workers calls at a time (4 by default).
     *
     * If run throws a MosaikError, the caller gets its code and message. Any other exception is logged, and the caller gets
     * the code "unknown". serve waits during outages, and returns when it has drained.
     *
     * @param {string} name @param {ServedFunction} run @param {PoolOptions} [options]
     */
    serve(name: string, run: ServedFunction, options?: PoolOptions): Promise<void>;
    /**
     * Return the status of the network: nodes, groups, streams, functions, problems and events.
     * @param {ExtraOptions} [options]
     */
    status(options?: ExtraOptions): Promise<any>;
    /**
     * Subscribe to paths such as "maps/visits", "maps/visits/home", "streams/prices" or "status" on one connection.
     *
     * Yields the current contents and then each change. Names and keys in the paths must be encoded with
     * encodeURIComponent. After a lost connection, the generator resumes where it stopped, at any server. Only the signal,
     * the generator's method return or a permanent error stops it.
     *
     * Without the option changes, or with availability, each collection yields "offline" if a lost connection is not replaced within 1.5 s, or
     * longer on a slow link. It yields "online" after the missed changes.
     *
     * @param {string | string[]} of @param {FollowOptions} [options]
     */
    follow(of: string | string[], options?: FollowOptions): AsyncGenerator<Event<any>, void, void>;
}
export { AlreadyFinishedError, Cell, connect, Cursor, hasCode, JobFailedError, List, Log, LogFullError, MosaikError, MosaikMap, MosaikSet, Network, PermanentError, Queue, Snooze, StepReusedError, Stream, TrimmedError, Workers, };
