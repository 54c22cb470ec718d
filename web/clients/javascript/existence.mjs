// Keeps a running consumer of a log from creating its cursor or worker group again after a deletion.

/** Tracks whether a response has shown that the consumer exists. Later requests then fail if it is missing. */
export class Existence {
  confirmed = false;

  /** Return the parameters for the next request that could create the consumer. @returns {{existing?: string}} */
  query() {
    return this.confirmed ? { existing: "true" } : {};
  }
}
