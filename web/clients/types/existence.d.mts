/** Tracks whether a response has shown that the consumer exists. Later requests then fail if it is missing. */
export declare class Existence {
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
