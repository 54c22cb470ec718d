export type CallOptions = {
    /**
     * abandons the call, which then throws the signal's reason. An abandoned write may still
     * be applied, at most once.
     */
    signal?: AbortSignal;
};
export type ExtraOptions = CallOptions | {} | null | void;
/**
 * @typedef {object} CallOptions
 * @property {AbortSignal} [signal] abandons the call, which then throws the signal's reason. An abandoned write may still
 *   be applied, at most once.
 *
 * @typedef {CallOptions | {} | null | void} ExtraOptions A value that is not an object is ignored, because a method can be a callback, as of Array.map.
 */
/** Return the signal of a method that has no other options. @param {string} method @param {ExtraOptions} [options] */
export declare function signalOf(method: string, options?: ExtraOptions): AbortSignal | undefined;
/**
 * Call listener when the signal is aborted, or now if it already is. Return a function that removes the listener.
 * @param {AbortSignal | undefined} signal @param {() => void} listener @returns {() => void}
 */
export declare function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void;
/**
 * Wait for a promise, or throw the signal's reason when it is aborted.
 * @template T @param {Promise<T>} promise @param {AbortSignal} [signal] @returns {Promise<T>}
 */
export declare function unlessAborted<T>(promise: Promise<T>, signal?: AbortSignal): Promise<T>;
/**
 * Return a generator whose methods return and throw also end a pending call of next. An ordinary generator would first wait
 * for its next item, and keep its connection open until then.
 * @template T
 * @param {AbortSignal | undefined} signal
 * @param {(stop: AbortSignal) => AsyncIterable<T>} generate stop is aborted by these methods and by signal
 * @returns {AsyncGenerator<T, void, void>}
 */
export declare function interruptible<T>(signal: AbortSignal | undefined, generate: (stop: AbortSignal) => AsyncIterable<T>): AsyncGenerator<T, void, void>;
