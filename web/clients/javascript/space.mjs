// The search for a server that has space for a write.

/** @import { Cluster, Server } from "./cluster.mjs" */
/** @import { Flight } from "./flight.mjs" */

const minFullRejections = 4; // before a write concludes that all servers behind a single URL are full
const fullWait = 3000; // how long a write looks for a server with space; it includes a leader election
const fullAvoidance = 10_000; // how long later writes do not start at a full server

/** Remembers which servers have rejected one write because their disk or memory was full. */
export class SpaceSearch {
  #cluster;
  /** @type {Server[]} the server of each attempt that was rejected for lack of space */
  #full = [];
  #deadline = Infinity; // after which such a rejection is final, unless the write is uncertain

  /** @param {Cluster} cluster */
  constructor(cluster) {
    this.#cluster = cluster;
  }

  /** @param {Server} server */
  recordFull(server) {
    const now = performance.now();
    server.fullUntil = now + fullAvoidance;
    this.#full.push(server);
    this.#deadline = Math.min(this.#deadline, now + fullWait + this.#cluster.link.allowance());
  }

  /** Report whether a write that a full server has rejected should be sent to another server. @param {Flight} flight */
  mayFindSpace(flight) {
    if (flight.mayBeApplied()) return !flight.pinned; // Only a server with space can report the outcome.
    if (performance.now() >= this.#deadline) return false;
    const count = this.#cluster.servers.length;
    return count > 1 ? new Set(this.#full).size < count : this.#full.length < minFullRejections;
  }
}
