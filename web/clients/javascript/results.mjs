// Waits for the result of a job.

import { plainText } from "./encoding.mjs";
import { isTemporary, JobFailedError, MosaikError } from "./errors.mjs";
import { sleep } from "./timing.mjs";
import { maxWait } from "./transport.mjs";
/** @import { Transport } from "./transport.mjs" */

/** @param {string} message @param {unknown} [cause] */
const resultTimeout = (message, cause) => new MosaikError(0, { code: "deadline_exceeded", message }, cause);

/**
 * Poll the status route at a path until a job has ended. See Queue.result.
 * @param {Transport} transport @param {string} path @param {any} key @param {number} timeout @param {AbortSignal} [signal]
 */
export async function awaitResult(transport, path, key, timeout, signal) {
  const until = performance.now() + timeout;
  const isTimed = timeout > 0; // Otherwise the call is a single request, which has the client's timeout.
  const turns = transport.waitFor(path, key, until, signal);

  /** Poll through outages. */
  async function nextStatus() {
    for (;;) {
      try {
        const { lane, wait } = await turns.nextPoll(maxWait);
        const left = isTimed ? Math.max(until - performance.now(), 0) + transport.withdrawTimeout() : Infinity;
        const downloadTimeout = wait + transport.timeout;
        const limits = { lane, wait, timeout: Math.min(downloadTimeout, left), downloadTimeout, extensible: true };
        return await transport.ask({
          method: "GET",
          path,
          query: { key, wait },
          heartbeat: wait > 0,
          signal,
          ...limits,
        });
      } catch (e) {
        if (!isTemporary(e) || signal?.aborted) throw e;
        if (performance.now() >= until) {
          const { message } = /** @type {Error} */ (e);
          throw isTimed ? resultTimeout(`the state of the job ${plainText(key)} is not known: ${message}`, e) : e;
        }
        await sleep(100, signal);
      }
    }
  }

  try {
    for (;;) {
      const status = await nextStatus();
      if (status.state === "completed") return status.result;
      if (status.state === "failed")
        throw new JobFailedError(plainText(key), status.last_error ?? "", status.traceback);
      if (status.state === "unknown") {
        const message = `the queue has no job ${plainText(key)}; it keeps completed jobs only for the policy's resultTTL`;
        throw new MosaikError(0, { code: "not_found", message: status.last_error || message, field: "key" });
      }
      if (performance.now() >= until) throw resultTimeout(`the job ${plainText(key)} is still ${status.state}`);
    }
  } finally {
    turns.close();
  }
}
