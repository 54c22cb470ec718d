// What a client has measured about the link to its servers.

export const heartbeatInterval = 400;
export const maxSilence = 2000; // without a heartbeat, after which a connection that cannot be hedged is given up
export const smallBody = 8192; // bytes that cross any supported link within the hedge delay
export const minRate = 8; // bytes per millisecond below which a transfer counts as stalled
const minHedgeDelay = 300;
const maxHedgeDelay = 1000; // unless the round trip requires more
const maxAllowance = 8000;
const distantRoundTrip = 10;

/** Derives waiting times from earlier responses. */
export class Link {
  quickBody = smallBody; // size up to which a request is expected to arrive within the hedge delay
  #latency = 0; // moving average
  /** @type {number[]} the latest three that did not overlap, so that one outage counts once */
  #roundTrips = [];
  #sampledAt = 0;
  #wasNear = false;

  /** Return the round-trip time, or zero if it is unknown. */
  roundTrip() {
    return this.#roundTrips.length > 0 ? Math.min(...this.#roundTrips) : 0;
  }

  /** Return the time to add to a fixed wait: four round trips, which include a new TLS connection. */
  allowance() {
    return Math.min(Math.round(4 * this.roundTrip()), maxAllowance);
  }

  /** Report whether the round trip is too long for a local network. */
  isDistant() {
    return this.roundTrip() > distantRoundTrip;
  }

  /** Like isDistant, but false for a near server that has become busy. */
  wasAlwaysDistant() {
    return !this.#wasNear && this.isDistant();
  }

  /** Return how long a silent attempt runs alone. It grows with the latency, so that a busy server is not flooded. */
  hedgeDelay() {
    return Math.max(Math.min(4 * this.#latency, maxHedgeDelay), minHedgeDelay, this.allowance());
  }

  /**
   * Record an exchange that has just ended, with the sizes of its bodies.
   * @param {number} started @param {number} sent @param {number} received
   */
  record(started, sent, received) {
    const now = performance.now();
    const elapsed = now - started;
    this.#latency += (Math.min(elapsed, maxHedgeDelay) - this.#latency) / 8;
    if (elapsed < minHedgeDelay / 2) this.quickBody = Math.max(this.quickBody, 2 * sent);
    if (started >= this.#sampledAt && sent + received <= smallBody) {
      const sample = this.#roundTrips.length > 0 ? elapsed : elapsed / 2; // The first exchange also had to connect.
      this.#roundTrips = [...this.#roundTrips.slice(-2), sample];
      this.#wasNear ||= elapsed <= distantRoundTrip;
      this.#sampledAt = now;
    }
  }

  /**
   * Record a response that the server may have delayed. It can only correct a round trip that is too long. A subscriber
   * sends no further requests, and its first sample includes the loading of the HTTP client.
   * @param {number} started
   */
  recordWait(started) {
    if (performance.now() - started < this.roundTrip()) this.record(started, 0, 0);
  }
}
