// Cancellation with signals.

import { rejectUnknownOptions } from "./errors.mjs";

/**
 * @typedef {object} CallOptions
 * @property {AbortSignal} [signal] abandons the call, which then throws the signal's reason. An abandoned write may still
 *   be applied, at most once.
 *
 * @typedef {CallOptions | {} | null | void} ExtraOptions A value that is not an object is ignored, because a method can be a callback, as of Array.map.
 */

/** Return the signal of a method that has no other options. @param {string} method @param {ExtraOptions} [options] */
export function signalOf(method, options) {
  if (typeof options !== "object" || !options || Array.isArray(options)) return undefined;
  const { signal, ...unknown } = /** @type {CallOptions} */ (options);
  rejectUnknownOptions(method, unknown);
  return typeof signal?.addEventListener === "function" ? signal : undefined;
}

/**
 * Many calls can share a signal, and Node.js warns of a leak if it has more than ten listeners. So it gets only one.
 * @type {WeakMap<AbortSignal, {listeners: Set<() => void>, notify: () => void}>}
 */
const abortListeners = new WeakMap();

/**
 * Call listener when the signal is aborted, or now if it already is. Return a function that removes the listener.
 * @param {AbortSignal | undefined} signal @param {() => void} listener @returns {() => void}
 */
export function onAbort(signal, listener) {
  if (signal?.aborted) listener();
  if (!signal || signal.aborted) return () => {};
  let shared = abortListeners.get(signal);
  if (!shared) {
    const listeners = new Set();
    abortListeners.set(signal, (shared = { listeners, notify: () => listeners.forEach((call) => call()) }));
  }
  const { listeners, notify } = shared;
  if (listeners.size === 0) signal.addEventListener("abort", notify);
  listeners.add(listener);
  return () => {
    if (listeners.delete(listener) && listeners.size === 0) signal.removeEventListener("abort", notify);
  };
}

/**
 * Wait for a promise, or throw the signal's reason when it is aborted.
 * @template T @param {Promise<T>} promise @param {AbortSignal} [signal] @returns {Promise<T>}
 */
export function unlessAborted(promise, signal) {
  if (!signal) return promise;
  return new Promise((resolve, reject) => {
    promise.then(resolve, reject).then(onAbort(signal, () => reject(signal.reason)));
  });
}

/**
 * Return a generator whose methods return and throw also end a pending call of next. An ordinary generator would first wait
 * for its next item, and keep its connection open until then.
 * @template T
 * @param {AbortSignal | undefined} signal
 * @param {(stop: AbortSignal) => AsyncIterable<T>} generate stop is aborted by these methods and by signal
 * @returns {AsyncGenerator<T, void, void>}
 */
export function interruptible(signal, generate) {
  const stop = new AbortController();
  let closed = false;
  const generator = (async function* () {
    const forget = onAbort(signal, () => stop.abort(signal?.reason));
    try {
      yield* generate(stop.signal);
    } catch (e) {
      if (!closed || e !== stop.signal.reason) throw e;
    } finally {
      forget();
    }
  })();
  for (const name of /** @type {const} */ (["return", "throw"])) {
    const original = generator[name].bind(generator);
    const value = (/** @type {any} */ argument) => {
      closed ||= !stop.signal.aborted; // The reason of the caller's signal is still thrown.
      stop.abort();
      return original(argument);
    };
    Object.defineProperty(generator, name, { value, writable: true, configurable: true });
  }
  return generator;
}
