/** Tracks whether a response has shown that the consumer exists. Later requests then fail if it is missing. */
export declare class Existence {
    confirmed: boolean;
    /** Return the parameters for the next request that could create the consumer. @returns {{existing?: string}} */
    query(): {
        existing?: string;
    };
}
