// Keeps a running consumer of a log from creating its cursor or worker group again after a deletion.

import { MosaikError } from "./errors.mjs";

const existingRetryDelay = 60_000; // without the parameter after a server has rejected it

/** Tracks whether a response has shown that the consumer exists. Later requests then fail if it is missing. */
export class Existence {
  confirmed = false;
  #rejectedAt = -Infinity;

  /** Return the parameters for the next request that could create the consumer. @returns {{existing?: string}} */
  query() {
    const isSupported = performance.now() > this.#rejectedAt + existingRetryDelay;
    return this.confirmed && isSupported ? { existing: "true" } : {};
  }

  /**
   * Report whether the request must be repeated, because a server of v0.14 has rejected the parameter.
   * @param {unknown} error
   */
  noteRejection(error) {
    const rejected = error instanceof MosaikError && error.status === 400 && error.field === "existing";
    if (rejected) this.#rejectedAt = performance.now();
    return rejected;
  }
}
