import type { Loss } from "./batches.mjs";
import type { JobHandler, JobPoolOptions } from "./jobs.mjs";
import type { Transport } from "./transport.mjs";
/**
 * Run a pool for the jobs below a path that has the routes "take" and "jobs/ID".
 * @param {Transport} client @param {string} path @param {Record<string, any>} query of each take
 * @param {JobHandler} handler @param {JobPoolOptions} options
 * @param {(loss: Loss) => void} [reportLoss] is given for a worker group, and may throw to stop the pool
 */
export declare function runJobs(client: Transport, path: string, query: Record<string, any>, handler: JobHandler, options: JobPoolOptions, reportLoss?: (loss: Loss) => void): Promise<void>;
