import type { Cluster } from "./cluster.mjs";
import type { Attempt } from "./flight.mjs";
import type { APIRequest } from "./request.mjs";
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
export declare function probeUpload({ servers, link }: Cluster, attempt: Attempt, uploadTime: number, signal: AbortSignal, send: (upload: Attempt, probe: APIRequest) => Promise<boolean>): Promise<void>;
