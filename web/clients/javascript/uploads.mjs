// Tells a slow upload from a failed server.
//
// A large request is silent while it crosses a slow link, and the buffers of sockets and proxies hide its progress. So
// small probes are hedged in its place, and it is sent again only if a later attempt of a probe overtakes the first.

import { heartbeatInterval, maxSilence } from "./link.mjs";
import { sleep } from "./timing.mjs";
/** @import { Cluster } from "./cluster.mjs" */
/** @import { Attempt } from "./flight.mjs" */
/** @import { APIRequest } from "./request.mjs" */

/**
 * Probe the server of an upload until that ends or the server fails. It runs concurrently with the request.
 * @param {Cluster} cluster @param {Attempt} attempt @param {number} uploadTime the expected duration
 * @param {AbortSignal} signal is aborted when the attempt ends
 * @param {(upload: Attempt, probe: APIRequest) => Promise<boolean>} send sends a probe, and reports whether its first
 *   attempt has won
 */
export async function probeUpload({ servers, link }, attempt, uploadTime, signal, send) {
  const probe = { method: "GET", path: "about", signal, affinity: { server: servers.indexOf(attempt.server) } };
  let hedgeAfter = uploadTime - link.hedgeDelay();
  // The first probe needs a new connection while the upload overflows the link's queue.
  if (link.isDistant()) hedgeAfter = Math.max(hedgeAfter, maxSilence + link.allowance());
  let assumesNear = !link.roundTrip(); // The first probe of a new client measures the link.
  await sleep(link.hedgeDelay(), signal);
  while (!signal.aborted && performance.now() < attempt.uploadUntil) {
    if (await send(attempt, { ...probe, hedgeAfter })) {
      hedgeAfter = maxSilence + link.allowance(); // A lost packet must not restart the upload.
      await sleep(heartbeatInterval, signal);
    } else if (assumesNear && link.isDistant()) {
      // The hedge was too early, so another probe gets the time left.
      hedgeAfter = attempt.started + maxSilence - performance.now();
    } else {
      break;
    }
    assumesNear = false;
  }
  attempt.uploadUntil = 0;
}
