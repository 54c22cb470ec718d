// The worker pool, which serves jobs and function calls.

import { invalid, MosaikError, TrimmedError, withoutStack } from "./errors.mjs";
import { handlerProblem } from "./handlers.mjs";
import { onAbort } from "./signals.mjs";
import { watchdog } from "./timing.mjs";
/** @import { Shutdown } from "./shutdown.mjs" */

const maxPolls = 4; // idle workers that wait at the server; the others wait for their turn in this process
const maxWorkers = 1 << 16;

/**
 * @typedef {object} PoolOptions
 * @property {number} [workers] the number of handlers that run concurrently
 * @property {AbortSignal} [signal] drains the pool: it starts no further handlers, and returns when all have returned
 * @property {number} [gracePeriod] how long the pool drains before it aborts the handlers' signals; 25 s by default
 */

/**
 * @typedef {object} Task A job or a call that a worker has taken.
 * @property {number} timeout limits the handler
 * @property {(handler: AbortController, stopped: AbortSignal) => Promise<void>} process runs the handler with the signal
 *   of handler, which it aborts if the lease is lost, and sends the result; stopped is aborted at the end of the grace period
 * @property {() => Promise<void>} release gives back a task that arrived too late to start
 */

/**
 * Run workers that each take a task and process it, until the pool is stopped. An exception from take stops the pool
 * and is thrown once it has drained.
 * @param {(draining: AbortSignal) => Promise<Task | undefined>} take @param {Shutdown} shutdown @param {PoolOptions} options
 */
export async function runWorkers(take, shutdown, { workers = 1, gracePeriod = 25_000, signal }) {
  checkCount("workers", workers);
  const draining = new AbortController();
  const stopped = new AbortController();
  /** @type {Set<AbortController>} */
  const handlers = new Set();
  /** @type {unknown[]} */
  const failures = [];

  const process = async (/** @type {Task} */ task) => {
    const handler = new AbortController();
    const cancel = watchdog(task.timeout, () => {
      const message = `the handler exceeded its timeout of ${task.timeout} ms`;
      handler.abort(withoutStack(new MosaikError(0, { code: "deadline_exceeded", message })));
    });
    handlers.add(handler);
    try {
      await task.process(handler, stopped.signal);
    } finally {
      handlers.delete(handler);
      cancel();
    }
  };

  const work = async () => {
    try {
      while (!draining.signal.aborted) {
        const task = await take(draining.signal);
        if (task) await (draining.signal.aborted ? task.release() : process(task));
      }
    } catch (e) {
      const isReportedOnce = e instanceof TrimmedError;
      if (!draining.signal.aborted || isReportedOnce) failures.push(e);
      draining.abort();
    }
  };

  let cancelGrace = () => {};
  onAbort(draining.signal, () => {
    shutdown.start(gracePeriod);
    cancelGrace = watchdog(gracePeriod, () => {
      stopped.abort(new MosaikError(0, { code: "canceled", message: "the worker pool has stopped" }));
      for (const handler of handlers) handler.abort(stopped.signal.reason);
    });
  });
  const forget = onAbort(signal, () => draining.abort());
  await Promise.all(Array.from({ length: workers }, work));
  forget();
  cancelGrace();
  if (failures.length > 0) throw failures[0];
}

/** Throw unless a call of handler runs its body. @param {unknown} handler */
export function checkCallable(handler) {
  const problem = handlerProblem(handler);
  if (problem) throw invalid("handler", `the handler ${problem}`);
}

/** Throw unless count is a valid number of workers. @param {string} name @param {number} count */
export function checkCount(name, count) {
  if (Number.isInteger(count) && count >= 1 && count <= maxWorkers) return;
  throw invalid(name, `${name} must be between 1 and ${maxWorkers}, not ${count}`);
}

/**
 * Limits the polls of a pool. One slot stays free until a worker returns from its task. The result of a short task is
 * therefore sent before the next poll, and does not compete with it for CPU time.
 */
export class PollLimit {
  #free = maxPolls;
  /** @type {(() => void)[]} */
  #waiting = [];

  /** @template T @param {() => Promise<T>} poll @returns {Promise<T>} */
  async run(poll) {
    if (this.#free > 0) this.#free--;
    else await new Promise((resolve) => this.#waiting.push(() => resolve(undefined)));
    try {
      return await poll();
    } finally {
      if (this.#free > 0 && this.#waiting.length > 0) this.#waiting.shift()?.();
      else this.#free++;
    }
  }
}
