// The worker pool of a queue or of a worker group.

import { JobBatcher } from "./batches.mjs";
import { renewOnProgress } from "./downloads.mjs";
import { plainText } from "./encoding.mjs";
import {
  examinable,
  invalid,
  logFailure,
  MosaikError,
  PermanentError,
  Snooze,
  rejectUnknownOptions,
  withoutStack,
} from "./errors.mjs";
import { Existence } from "./existence.mjs";
import { checkStep } from "./handlers.mjs";
import { Claim } from "./leases.mjs";
import { workerHeaders } from "./platform.mjs";
import { checkCallable, checkCount, PollLimit, runWorkers } from "./pool.mjs";
import { ProcessRunner } from "./processes.mjs";
import { completeJob, completionBody, failJob, keptResult, succeedJob } from "./settle.mjs";
import { withSteps } from "./steps.mjs";
import { onAbort } from "./signals.mjs";
import { watchdog } from "./timing.mjs";
import { PoolTransport } from "./transport.mjs";
/** @import { Loss } from "./batches.mjs" */
/** @import { Job, JobHandler, JobPoolOptions } from "./jobs.mjs" */
/** @import { Task } from "./pool.mjs" */
/** @import { StepUses } from "./steps.mjs" */
/** @import { Transport } from "./transport.mjs" */

const minOverrun = 1000; // how long a handler has to react to its timeout
const maxOverrun = 5000;
const maxLateResults = 256; // that a pool keeps; the oldest is dropped

/**
 * Run a pool for the jobs below a path that has the routes "take" and "jobs/ID".
 * @param {Transport} client @param {string} path @param {Record<string, any>} query of each take
 * @param {JobHandler} handler @param {JobPoolOptions} options
 * @param {(loss: Loss) => void} [reportLoss] is given for a worker group, and may throw to stop the pool
 */
export async function runJobs(client, path, query, handler, options, reportLoss) {
  const { lease = 30_000, timeout, processes, maxJobsPerChild, workers, gracePeriod, signal, ...unknown } = options;
  checkHandler(handler, options);
  for (const hook of ["onChildStart", "onChildExit"]) {
    if (hook in unknown) throw invalid(hook, `${hook} is not an option; export it from the handler's module`);
  }
  rejectUnknownOptions("runPool", unknown);
  const transport = new PoolTransport(client.cluster);
  transport.existence = reportLoss && new Existence();
  transport.claimHeaders = workerHeaders();
  const runner =
    typeof handler === "function"
      ? undefined
      : new ProcessRunner(handler, maxJobsPerChild ?? Infinity, transport.shutdown);
  const lateResults = new LateResults();
  const polls = new PollLimit();
  /** @type {JobBatcher | undefined} */
  let batcher;
  const release = (/** @type {{id: string}} */ { id }) =>
    transport.cleanUp({ method: "POST", path: `${path}/jobs/${id}/snooze` });

  /** @param {JobBatcher} batches @param {AbortSignal} draining */
  const poll = async (batches, draining) => {
    if (batches.backlog) return undefined;
    const onProgress = renewOnProgress(transport, path, lease);
    const claiming = transport.claim(path + "/take", { ...query, lease }, Infinity, release, draining, { onProgress });
    const taken = await claiming.catch((e) => {
      if (!(e instanceof MosaikError) || e.status !== 410) throw e;
      return { loss: e._body };
    });
    if ("grant" in taken) batches.noteBacklog(taken.grant);
    return taken;
  };

  /** @param {AbortSignal} draining @returns {Promise<Task | undefined>} */
  const take = async (draining) => {
    const batches = (batcher ??= new JobBatcher(transport, path, { ...query, lease }, draining));
    const child = await runner?.acquire(draining); // first, so that a handler that cannot be loaded costs no attempts
    /** @type {Promise<void> | undefined} */
    let freed;
    const free = async () => child && (freed ??= runner?.release(child));
    /** @type {Task | undefined} */
    let task;
    try {
      const taken = await (batches.backlog ? batches.take() : polls.run(() => poll(batches, draining)));
      if (!taken) return undefined;
      if ("loss" in taken) return void reportLoss?.(taken.loss);
      const { grant } = taken;
      if ("offset" in grant) Object.assign(grant, { key: grant.offset, enqueued: grant.time }); // an item of a log
      const claim = new Claim(transport, path + "/jobs", grant, taken.age);
      if (child?.exitReason) return void (await release(grant).catch(() => {})); // It has died during the wait.
      try {
        await claim.confirm();
      } catch (e) {
        console.warn(`skipping job ${plainText(grant.key)}: ${/** @type {Error} */ (e).message}`);
        return undefined;
      }
      const run = (/** @type {Job} */ job, /** @type {StepUses} */ steps) =>
        transport.shutdown.track(() =>
          child && runner
            ? runner.run(child, job, grant, stepQuery(claim, grant)).finally(() => void free())
            : callHandler(() => withSteps(steps, () => /** @type {any} */ (handler)(job)), timeout),
        );
      return (task = {
        timeout: timeout || Infinity,
        process: (controller, stopped) =>
          processJob(claim, grant, run, batches, lateResults, controller, stopped).finally(free),
        release: () => failJob(claim, new Snooze(0)).then(free, free), // After an error, the lease expires.
      });
    } finally {
      if (!task) await free();
    }
  };
  try {
    await runWorkers(take, transport.shutdown, { workers: processes ?? workers, gracePeriod, signal });
  } finally {
    await Promise.all([batcher?.close(), runner?.close()]);
  }
}

/** @param {JobHandler} handler @param {JobPoolOptions} options */
function checkHandler(handler, { workers, processes, maxJobsPerChild }) {
  const isModule = typeof handler === "string" || handler instanceof URL;
  if (processes === undefined ? typeof handler !== "function" : !isModule) {
    throw invalid("handler", "the handler must be a function or, with the option processes, the URL of a module");
  }
  if (!isModule) checkCallable(handler);
  if (processes !== undefined) checkCount("processes", processes);
  if (processes !== undefined && workers !== undefined) {
    throw invalid("workers", "pass either workers or processes: a child process runs one job at a time");
  }
  if (maxJobsPerChild !== undefined && !(processes && maxJobsPerChild >= 1)) {
    throw invalid("maxJobsPerChild", "maxJobsPerChild must be at least 1, and requires processes");
  }
}

/** A handler has ignored its timeout. outcome is the promise that it has returned. */
class OverdueError extends Error {
  /** @param {number} timeout @param {Promise<unknown>} outcome */
  constructor(timeout, outcome) {
    super(`the handler ignored its timeout of ${timeout} ms and is still running; only processes can kill a handler`);
    this.outcome = outcome;
    Object.defineProperty(this, "outcome", { enumerable: false });
  }
}

/**
 * Call a handler in this process, and throw OverdueError if it ignores its timeout.
 * @param {() => Promise<unknown>} handler @param {number | undefined} timeout
 */
function callHandler(handler, timeout) {
  if (!timeout) return handler();
  return new Promise((resolve, reject) => {
    const outcome = handler();
    const settled = outcome.then(resolve, reject);
    const limit = timeout + Math.min(Math.max(timeout, minOverrun), maxOverrun);
    settled.then(watchdog(limit, () => reject(withoutStack(new OverdueError(timeout, outcome)))));
  });
}

/** The results of handlers that succeeded after their attempts had failed. Only a later attempt can complete such a job. */
class LateResults {
  /** @type {{key: string, enqueued: string, attempt: number, value: unknown}[]} */
  #results = [];

  /** @param {any} grant @param {unknown} value */
  add({ key, enqueued, attempt }, value) {
    console.warn(`attempt ${attempt} of the job ${plainText(key)} succeeded after the pool had reported its timeout`);
    // The time distinguishes a job from its replacement, which has the same key.
    if (enqueued) this.#results.push({ key: plainText(key), enqueued, attempt, value });
    if (this.#results.length > maxLateResults) this.#results.shift();
  }

  /** Remove and return the result of an earlier attempt. @param {any} grant */
  take({ key, enqueued, attempt }) {
    const i = this.#results.findIndex((late) => late.enqueued === enqueued && late.key === plainText(key));
    if (i < 0) return undefined;
    const [late] = this.#results.splice(i, 1);
    return attempt > late.attempt ? late : undefined; // Otherwise a retry or a seek has asked for another run.
  }
}

const controllerKey = Symbol("controller");

/** The property Job.signal. Creating a signal costs more than the rest of a short job, so it waits for the first use. */
const lazySignal = {
  enumerable: true,
  configurable: true,
  /** @this {any} */
  get() {
    return this[controllerKey].signal;
  },
  /** @param {AbortSignal} value */
  set(value) {
    Object.defineProperty(this, "signal", { value, writable: true });
  },
};

/** Return the parameters that all steps of a job share. @param {Claim} claim @param {any} grant */
const stepQuery = (claim, grant) => ({ claim: claim.path, item_time: grant.time });

/**
 * @param {Claim} claim @param {any} grant @param {StepUses} steps @param {AbortController} controller
 * @param {Job["doneAndEnqueue"]} doneAndEnqueue @returns {Job}
 */
function jobOf(claim, grant, steps, controller, doneAndEnqueue) {
  const { key, value, priority, attempt, enqueued = "", last_error: lastError = "", traceback, trace = {} } = grant;
  /** @type {Job["step"]} */
  const step = (target, name) => {
    checkStep(target, name);
    return target._forStep({ ...stepQuery(claim, grant), step: name }, steps);
  };
  const id = async () =>
    (await claim.ask("stable-id", { query: { item_time: grant.time }, delivery: "repeatable" })).stable_id;
  const job = { key, value, priority, attempt, enqueued, lastError, trace, ...(traceback && { traceback }) };
  // The methods are not enumerable, so that a job can be copied and compared as data.
  Object.defineProperty(job, "step", { value: step, writable: true, configurable: true });
  Object.defineProperty(job, "id", { value: id, writable: true, configurable: true });
  Object.defineProperty(job, "doneAndEnqueue", { value: doneAndEnqueue, writable: true, configurable: true });
  Object.defineProperty(job, controllerKey, { value: controller });
  return /** @type {Job} */ (Object.defineProperty(job, "signal", lazySignal));
}

/**
 * @param {Claim} claim @param {any} grant @param {(job: Job, steps: StepUses) => unknown} run @param {JobBatcher} batcher
 * @param {LateResults} lateResults @param {AbortController} controller @param {AbortSignal} stopped
 */
async function processJob(claim, grant, run, batcher, lateResults, controller, stopped) {
  const warn = (/** @type {Error} */ e) => console.warn(`the job ${plainText(grant.key)} may run again: ${e.message}`);
  let settled = false;
  /** @type {StepUses} */
  const steps = {};
  /** @type {Job["doneAndEnqueue"]} */
  const doneAndEnqueue = async (next, { result, ...unknown } = {}) => {
    rejectUnknownOptions("doneAndEnqueue", unknown);
    const body = completionBody(grant, next, result);
    if (steps.error) throw steps.error;
    settled = true;
    await completeJob(claim, body, grant.trace);
    return body.next.map((job) => job.key);
  };
  claim.startRenewing((reason) => controller.abort(reason));
  let value;
  try {
    if (grant.error) throw new PermanentError(grant.error); // The server cannot render the item as JSON.
    const late = lateResults.take(grant);
    value = late ? late.value : await run(jobOf(claim, grant, steps, controller, doneAndEnqueue), steps);
    if (!settled) value = keptResult(grant, value);
  } catch (thrown) {
    const error = examinable(thrown);
    const interrupted = stopped.aborted && !(error instanceof Snooze || error instanceof PermanentError);
    if (error instanceof OverdueError || !(interrupted || error instanceof Snooze)) {
      logFailure(`the job ${plainText(grant.key)}`, error);
    }
    await claim.stopRenewing();
    const late = !settled && lateResults.take(grant);
    if (late) await succeedJob(claim, grant, late.value).catch(warn);
    else if (!settled) await failJob(claim, interrupted ? new Snooze(0) : error).catch(warn);
    if (!(error instanceof OverdueError)) return;
    const returned = error.outcome
      .then((result) => settled || late || lateResults.add(grant, keptResult(grant, result)))
      .catch(() => {}); // The attempt has already failed.
    await settledOrAborted(returned, stopped); // The handler still occupies its worker.
    return;
  }
  await claim.stopRenewing();
  if (!settled) await batcher.complete(grant, value, () => succeedJob(claim, grant, value).then(() => {}, warn));
}

/** @param {Promise<unknown>} settled @param {AbortSignal} signal */
function settledOrAborted(settled, signal) {
  return new Promise((resolve) => settled.then(onAbort(signal, () => resolve(undefined))).then(resolve));
}
