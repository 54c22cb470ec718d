// Runs the handlers of jobs in child processes, which only Node.js has.
//
// The parent sends {module} once and then {job} for each job, and the child responds to both with {value} or {failed}.
// Both requests include {since}, which tells the processes that the request starts from older ones.
// While it runs a job, the child can send {call, method, args}, which the parent answers with {call, value or error}.
// The child reports an uncaught exception with {uncaught}, and the parent ends a healthy child with {exit}. Handlers can use
// the same channel, so each message is wrapped in {mosaikParent} or {mosaikChild}, depending on its sender.

import { killDescendants } from "./child.mjs";
import { childProgram } from "./childprogram.mjs";
import { invalid, MosaikError, PermanentError, Snooze } from "./errors.mjs";
import { builtin } from "./platform.mjs";
import { onAbort } from "./signals.mjs";
import { sleep } from "./timing.mjs";
/** @import { Shutdown } from "./shutdown.mjs" */

const startTimeout = 60_000; // for a child to import the handler
const exitTimeout = 5000; // for a healthy child to exit
const killTimeout = 1000; // how long to wait for a killed child, which may be stuck in the kernel

/** One child process, which runs one job at a time. */
class HandlerProcess {
  #child;
  #uncaught = ""; // describes an uncaught exception during the current request
  #since = [Infinity, Infinity]; // the startOrder of the current request
  /** @type {(message: any) => void} */
  #receive = () => {};
  /** @type {Promise<void>} */
  #exited;
  exitReason = ""; // such as "exited with code 2"; empty while it runs
  jobs = 0; // that it has started

  constructor() {
    const { execPath, execArgv, platform } = /** @type {any} */ (globalThis).process;
    const program = `(() => {${childProgram}})()`;
    this.#child = builtin("child_process").spawn(execPath, [...inheritedFlags(execArgv), "-e", program], {
      stdio: ["ignore", "inherit", "inherit", "ipc", "pipe"],
      serialization: "advanced",
      detached: platform !== "win32", // It gets a process group, which includes the processes that a handler starts.
    });
    this.#child.on("message", (/** @type {any} */ envelope) => {
      const message = envelope?.mosaikChild;
      if (message?.uncaught !== undefined) this.#uncaught = message.uncaught;
      else if (message) this.#receive(message);
    });
    this.#exited = new Promise((resolve) => {
      const exit = (/** @type {string} */ reason) => {
        this.#signal();
        this.exitReason ||= reason;
        this.#child.stdio?.[4]?.destroy();
        this.#receive({ exited: true });
        resolve();
      };
      this.#child.on("error", (/** @type {Error} */ e) => this.#child.pid || exit(`could not be started: ${e}`));
      this.#child.on("exit", (/** @type {number} */ code, /** @type {string} */ signal) =>
        exit(signal ? `was killed by ${signal}` : `exited with code ${code}`),
      );
    });
  }

  /**
   * Send a message, and return the value of its response. If the signal is aborted, kill the child and throw its reason.
   * @param {object} request @param {AbortSignal} signal @param {any} [job] receives the calls of the child
   */
  async ask(request, signal, job) {
    let forget = () => {};
    this.#uncaught = "";
    this.#since = startOrder(builtin("fs"));
    const response = await new Promise((resolve) => {
      this.#receive = (message) => {
        if (message.call) this.#relay(job, message);
        else resolve(message);
      };
      forget = onAbort(signal, () => resolve({ aborted: true }));
      if (this.exitReason) resolve({ exited: true });
      this.#send({ ...request, since: this.#since });
    });
    forget();
    if (response.aborted) await this.kill();
    if (response.aborted) throw signal.reason;
    if (response.exited) {
      const cause = this.#uncaught && ` after an uncaught exception: ${this.#uncaught}`;
      throw restoreError({ text: `Error: the handler's process ${this.exitReason}${cause}` });
    }
    if (job || !response.failed) this.#since = [Infinity, Infinity]; // A failed import must leave no processes behind.
    if (response.failed) throw restoreError(response.failed);
    return response.value;
  }

  /** Let an idle child exit, and kill it after the timeout. @param {number} timeout */
  async stop(timeout) {
    this.#send({ exit: true });
    await this.#awaitExit(timeout);
    if (this.exitReason) return;
    console.warn(`killing a child process that has not exited within ${Math.round(timeout)} ms`);
    await this.kill();
  }

  /** Kill the child, its process group and the processes that the current request has started, and wait for the child. */
  async kill() {
    this.#signal();
    await this.#awaitExit(killTimeout);
    this.exitReason ||= "was killed";
  }

  /** @param {number} timeout */
  async #awaitExit(timeout) {
    const done = new AbortController();
    await Promise.race([this.#exited, sleep(timeout, done.signal)]);
    done.abort();
  }

  #signal() {
    if (this.exitReason || !this.#child.pid) return;
    const { process } = /** @type {any} */ (globalThis);
    if (process.platform === "linux") this.#child.kill("SIGSTOP"); // It must not react to the end of its descendants.
    killDescendants(process, builtin("fs"), this.#child.pid, this.#since);
    try {
      process.kill(-this.#child.pid, "SIGKILL");
    } catch {
      this.#child.kill("SIGKILL"); // The group is empty, or the platform has no process groups.
    }
  }

  /** @param {object} message */
  #send(message) {
    if (this.#child.connected) this.#child.send({ mosaikParent: message }, () => {}); // After an error, the exit follows.
  }

  /** @param {any} job @param {{call: number, method: string, args: unknown[]}} message */
  async #relay(job, { call, method, args }) {
    try {
      this.#send({ call, value: await job[method](...args) });
    } catch (e) {
      const { name, message, code, effect, field, status, _body } = /** @type {MosaikError} */ (e);
      this.#send({ call, error: { name, message, code, effect, field, status, _body } });
    }
  }
}

/**
 * Return the current clock tick and the last assigned pid. On Linux, a process that starts later has a greater pair.
 * @param {any} fs
 */
function startOrder(fs) {
  const field = (/** @type {string} */ path, /** @type {number} */ i) =>
    Number(fs.readFileSync(path, "utf8").split(" ")[i]);
  try {
    return [Math.round(field("/proc/uptime", 0) * 100), field("/proc/loadavg", 4)];
  } catch {
    return [0, 0];
  }
}

/** Return the flags of Node.js that a child inherits, such as --import and --max-old-space-size. @param {string[]} flags */
function inheritedFlags(flags) {
  const hasValue = /^(-e|-p|-pe|--eval|--print|--input-type|--inspect-port|--watch-path)$/;
  const own = /^(--(eval|print|input-type)=|--inspect|--watch|--test)/;
  return flags.filter((flag, i) => !hasValue.test(flag) && !own.test(flag) && !hasValue.test(flags[i - 1] ?? ""));
}

/**
 * @param {{kind?: string, delay?: number, text: string, stack?: string}} failure
 *   text is from failureText
 */
function restoreError({ kind, delay = 0, text, stack = text }) {
  if (kind === "Snooze") return new Snooze(delay);
  const [summary] = text.split("\n", 1);
  const error = kind ? new PermanentError(summary) : new Error(summary);
  return Object.defineProperties(error, {
    stack: { value: stack },
    toString: { value: () => summary },
    _failureText: { value: text },
  });
}

/** The child processes of a pool. */
export class ProcessRunner {
  #module;
  #maxJobs;
  #shutdown;
  /** @type {Promise<unknown> | undefined} */
  #closed;
  /** @type {HandlerProcess[]} */
  #idle = [];

  /**
   * @param {string | URL} module a URL or a path @param {number} maxJobs after which a child is replaced
   * @param {Shutdown} shutdown
   */
  constructor(module, maxJobs, shutdown) {
    this.#shutdown = shutdown;
    shutdown.listeners.add(() => this.close());
    this.#module = String(module);
    this.#maxJobs = maxJobs;
  }

  /** Return an idle or a new child. Throw if it cannot import the handler. @param {AbortSignal} draining */
  async acquire(draining) {
    for (let child; (child = this.#idle.pop());) {
      if (!child.exitReason) return child;
      console.warn(`an idle child process ${child.exitReason}`);
    }
    const module = /^(file|data):/.test(this.#module) ? this.#module : builtin("url").pathToFileURL(this.#module).href;
    const child = new HandlerProcess();
    const giveUp = new AbortController();
    const timer = setTimeout(() => giveUp.abort(new Error(`it took more than ${startTimeout} ms`)), startTimeout);
    const forget = onAbort(draining, () => giveUp.abort(draining.reason));
    try {
      await child.ask({ module }, giveUp.signal);
      return child;
    } catch (e) {
      await child.kill();
      throw Object.assign(invalid("handler", `cannot load the handler ${this.#module}: ${e}`), { cause: e });
    } finally {
      clearTimeout(timer);
      forget();
    }
  }

  /** Keep a child for further jobs, unless it has exited or has run enough of them. @param {HandlerProcess} child */
  async release(child) {
    if (child.jobs >= this.#maxJobs || this.#closed) await this.#stop(child);
    else if (!child.exitReason) this.#idle.push(child);
  }

  /**
   * Run a job in a child, and return its result.
   * @param {HandlerProcess} child @param {any} job @param {any} grant @param {object} query of the job's steps
   */
  run(child, job, grant, query) {
    const { signal, ...data } = job;
    const methods = Object.getOwnPropertyNames(job).filter((name) => typeof job[name] === "function");
    for (const name of methods) delete data[name];
    child.jobs++;
    return child.ask({ job: data, methods, query, keepsResult: grant.keeps_result }, signal, job);
  }

  /** Stop the idle children now, and the others when they are released. */
  close() {
    return (this.#closed ??= Promise.all(this.#idle.splice(0).map((child) => this.#stop(child))));
  }

  /** @param {HandlerProcess} child */
  #stop(child) {
    const now = performance.now();
    return child.stop(Math.min(exitTimeout, this.#shutdown.deadline(now) - now));
  }
}
