export declare const heartbeatInterval = 400;
export declare const maxSilence = 2000;
export declare const smallBody = 8192;
export declare const minRate = 8;
/** Derives waiting times from earlier responses. */
export declare class Link {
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
