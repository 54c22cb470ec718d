// Serves a function to callers in any language.

import { encoded, quoted } from "./encoding.mjs";
import {
  errorMessage,
  examinable,
  isMissing,
  isTemporary,
  logFailure,
  MosaikError,
  rejectUnknownOptions,
} from "./errors.mjs";
import { Claim } from "./leases.mjs";
import { workerHeaders } from "./platform.mjs";
import { checkCallable, PollLimit, runWorkers } from "./pool.mjs";
import { Backoff, sleep, stopwatch } from "./timing.mjs";
import { maxWait, PoolTransport } from "./transport.mjs";
/** @import { PoolOptions, Task } from "./pool.mjs" */
/** @import { Transport } from "./transport.mjs" */

// The duration of a poll. A stopping worker waits for its polls, because a call may be on its way.
const callWait = 1000;

// The codes of the errors that a cancellation can explain.
const cancellationCodes = ["canceled", "unknown", "deadline_exceeded", "aborted", "internal", "unavailable"];

/**
 * @callback ServedFunction
 * @param {any} argument
 * @param {{signal: AbortSignal}} call signal is aborted when the caller has given up, and at the end of the grace period
 * @returns {unknown}
 */

/**
 * Poll for the calls of a function, and send their results. See Network.serve.
 * @param {Transport} client @param {string} name @param {ServedFunction} run @param {PoolOptions} options
 */
export async function serveFunction(client, name, run, { workers, gracePeriod, signal, ...unknown }) {
  rejectUnknownOptions("serve", unknown);
  checkCallable(run);
  const transport = new PoolTransport(client.cluster);
  transport.claimHeaders = workerHeaders();
  const path = "functions/" + quoted(name);
  const polls = new PollLimit();

  /** @param {AbortSignal} draining @returns {Promise<Task | undefined>} */
  const take = async (draining) => {
    const grant = await polls.run(() => pollCall(transport, path, draining));
    if (!grant) return undefined;
    // The lease only detects dead workers, and a call never moves to another one, so it can count from the response.
    const claim = new Claim(transport, path + "/calls", grant, stopwatch(), true);
    const process = async (/** @type {AbortController} */ handler, /** @type {AbortSignal} */ stopped) => {
      claim.startRenewing((reason) => handler.abort(reason));
      const result = await callResult(name, () =>
        transport.shutdown.track(() => run(grant.argument, { signal: handler.signal })),
      );
      const interrupted = stopped.aborted && cancellationCodes.includes(result.error?.code ?? "");
      await sendResult(claim, name, interrupted ? { interrupted } : result);
      await claim.stopRenewing();
    };
    const release = () => sendResult(claim, name, { declined: true });
    return { timeout: grant.timeout_ms ?? Infinity, process, release };
  };
  return runWorkers(take, transport.shutdown, { workers, gracePeriod, signal });
}

/** @param {Transport} transport @param {string} path @param {AbortSignal} signal */
async function pollCall(transport, path, signal) {
  const timeout = maxWait + transport.timeout;
  for (const backoff = new Backoff(); ;) {
    try {
      return await transport.ask({
        method: "POST",
        path: path + "/take",
        query: { wait: callWait },
        headers: transport.claimHeaders,
        delivery: "repeatable",
        timeout,
        extensible: true,
        wait: callWait,
        heartbeat: true,
        signal,
        linger: callWait + transport.withdrawTimeout(),
      });
    } catch (e) {
      if (!isTemporary(e)) throw e;
      await sleep(backoff.delay(/** @type {Error} */ (e).message), signal);
    }
  }
}

/** Run the function, and return the body of its result. @param {string} name @param {() => unknown} run */
async function callResult(name, run) {
  try {
    const value = (await run()) ?? null;
    encoded(value); // A value that is not JSON is the function's error.
    return { value };
  } catch (thrown) {
    const e = examinable(thrown);
    if (e instanceof MosaikError) return { error: { code: e.code, message: errorMessage(e.message) } };
    logFailure(`the function ${name}`, e);
    return { error: { code: "unknown", message: errorMessage(e) } };
  }
}

/**
 * Send a result. If the server rejects it, send the reason instead.
 * @param {Claim} claim @param {string} name @param {Record<string, any>} body @returns {Promise<void>}
 */
async function sendResult(claim, name, body) {
  try {
    await claim.ask("result", { body, delivery: "repeatable", timeout: claim.duration, extensible: true });
  } catch (e) {
    if (e instanceof MosaikError && [400, 413].includes(e.status) && body.error?.code !== "internal") {
      const message = `the function's result was rejected: ${e.message}`;
      return sendResult(claim, name, { error: { code: "internal", message } });
    }
    // A missing call was canceled, or an earlier attempt has delivered the result.
    if (!isMissing(e)) console.warn(`cannot send a result of the function ${name}: ${e}`);
  }
}
