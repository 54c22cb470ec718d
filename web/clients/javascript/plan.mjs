// Where and when the next attempt of a request starts, and when the request ends.

import { minRate } from "./link.mjs";
/** @import { Cluster, Server } from "./cluster.mjs" */
/** @import { Attempt } from "./flight.mjs" */
/** @import { APIRequest } from "./request.mjs" */

const responseMargin = 500; // between the end of a server's wait and the deadline

/** The next attempt and the deadline of one request. Responses, failures and silence change them. */
export class Plan {
  started = performance.now();
  nextAt = this.started;
  margin = 0; // before the deadline, in which no attempt starts
  final = false; // no further attempt can change the error
  #cluster;
  #request;
  #initialDeadline;
  #extension = 0; // that transfers have added to the default timeout
  #uploadsExtend = true; // see revokeExtension

  /**
   * @param {Cluster} cluster @param {APIRequest} request @param {number} deadline
   * @param {boolean} needsSpace makes the first attempt avoid the servers that were full recently
   */
  constructor(cluster, request, deadline, needsSpace) {
    this.#cluster = cluster;
    this.#request = request;
    this.deadline = this.#initialDeadline = deadline;
    /** The index of the next attempt's server. */
    this.index = request.affinity?.server ?? (needsSpace ? cluster.serverWithSpace() : cluster.current);
    /** The server process that a pinned request names. */
    this.pin = cluster.servers[this.index].id;
    if (request.serverTimeout)
      this.margin = Math.min(responseMargin + cluster.link.allowance(), (deadline - this.started) / 4);
  }

  /** Start the next attempt at once, at this server. @param {Server} server */
  repeatAt(server) {
    this.index = this.#cluster.servers.indexOf(server);
    this.nextAt = performance.now();
  }

  /** Move a pinned request to the next server. That is safe only if no attempt can have been applied. */
  pinNextServer() {
    this.index = (this.index + 1) % this.#cluster.servers.length;
    this.pin = this.#cluster.servers[this.index].id;
  }

  /** Start no further attempts, and give those in flight some time to succeed. @param {number} wait */
  finish(wait) {
    this.final = true;
    this.deadline = Math.min(this.deadline, performance.now() + wait + this.#cluster.link.allowance());
  }

  /**
   * Restart the default timeout after progress, up to the time that the bodies need at the minimum rate.
   * @param {Attempt} attempt @param {number} size of the request's body
   */
  transferred(attempt, size) {
    const { timeout, extensible = timeout === undefined, downloadTimeout = 0, shutdown } = this.#request;
    if (!(attempt.uploadUntil || attempt.downloaded)) return; // A heartbeat is no progress.
    shutdown?.progressed();
    if (this.final || !(attempt.downloaded || this.#uploadsExtend)) return;
    if (attempt.downloaded) this.deadline = Math.max(this.deadline, this.started + downloadTimeout);
    if (!this.#cluster.defaultTimeout || !extensible) return;
    const limit = this.#initialDeadline + (size + attempt.downloaded) / minRate;
    const added = Math.max(Math.min(performance.now() + this.#cluster.timeout, limit) - this.deadline, 0);
    this.deadline += added;
    this.#extension += added;
  }

  /**
   * Restore the deadline after a server has responded with a temporary error. A server that waits looks like a slow
   * upload, so each repetition of a large request would extend the timeout.
   */
  revokeExtension() {
    if (!this.#extension || this.final) return;
    this.deadline -= this.#extension;
    this.#extension = 0;
    this.#uploadsExtend = false;
  }
}
