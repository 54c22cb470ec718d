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
/**
 * Return a policy in the API's form. The settings of a collection have durations in milliseconds, and the route of a
 * queue has them as strings.
 * @param {JobPolicy} policy @param {boolean} milliseconds
 */
export declare function policyBody(policy: JobPolicy, milliseconds: boolean): Record<string, string | number>;
/** Parse a policy in either form. @param {Record<string, any>} body @returns {JobPolicy} */
export declare function parsePolicy(body: Record<string, any>): JobPolicy;
/** @param {CollectionConfig} config */
export declare function configBody({ policy, keepBytes, keepFor, ...rest }: CollectionConfig): {
    quota?: number;
    bound?: number;
    policy: Record<string, string | number> | undefined;
    keep_bytes: number | undefined;
    keep_for_ms: number | undefined;
};
/** @param {any} body @returns {CollectionInfo} */
export declare function parseCollection({ policy, keep_bytes: keepBytes, keep_for_ms: keepFor, ...rest }: any): CollectionInfo;
