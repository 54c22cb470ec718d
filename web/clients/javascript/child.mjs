// The program of a pool's child process.

import { checkReturned, checkStep, failureText, handlerProblem } from "./handlers.mjs";

/**
 * On Linux, kill the descendants of a session leader and the other members of their sessions. A process that has left the
 * leader's process group is spared with its descendants, unless it started after the given point.
 * @param {any} process @param {any} fs @param {number} leader
 * @param {Iterable<number>} since from startOrder, or infinite if no job is running
 */
export function killDescendants(process, fs, leader, [sinceTick, sincePid]) {
  const maxScans = 100; // A process of another user cannot be stopped, and may keep forking.
  const ignoreErrors = (/** @type {() => any} */ call) => {
    try {
      return call();
    } catch {
      return undefined; // The process has exited or belongs to another user.
    }
  };
  if (process.platform !== "linux") return;
  const found = new Set([leader]);
  for (let scans = 0, known = 0; known < found.size && scans < maxScans; scans++) {
    known = found.size;
    for (const pid of ignoreErrors(() => fs.readdirSync("/proc").map(Number).filter(Boolean)) ?? []) {
      const stat = ignoreErrors(() => fs.readFileSync(`/proc/${pid}/stat`, "latin1")) ?? "";
      const {
        1: parent,
        2: group,
        3: session,
        19: tick,
      } = stat
        .slice(stat.lastIndexOf(")") + 2)
        .split(" ", 20)
        .map(Number);
      if (found.has(pid) || !(found.has(parent) || found.has(session))) continue;
      if (group !== leader && (tick < sinceTick || (tick === sinceTick && pid <= sincePid))) continue;
      found.add(pid);
      ignoreErrors(() => process.kill(pid, "SIGSTOP")); // It keeps its children for the next scan, and starts no more.
    }
  }
  found.delete(leader);
  for (const pid of found) ignoreErrors(() => process.kill(pid, "SIGKILL"));
}

/**
 * Load a handler, and run the jobs that the parent sends. This function may use only those that childProgram lists.
 * processes.mjs describes the messages.
 * @param {any} process @param {(name: string) => any} require @param {(url: string) => Promise<any>} load
 */
export function runChild(process, require, load) {
  const exitDelay = 500; // for pending I/O, if open connections or timers keep the event loop alive
  process.execArgv.splice(-2); // A handler may pass the flags on, so they must not include this program.
  const sendToParent = process.send.bind(process);
  const send = (/** @type {object} */ message) => sendToParent({ mosaikChild: message });
  const jobStart = new Float64Array(new SharedArrayBuffer(16)).fill(Infinity); // for killDescendants
  // A thread watches the pipe to the parent, so that it also works while a handler blocks the event loop.
  const watcher = `new (require("net").Socket)({ fd: 4, writable: false }).on("error", () => {}).on("close", () => {
    (${killDescendants})(process, require("fs"), process.pid, require("worker_threads").workerData);
    process.kill(process.platform === "win32" ? process.pid : -process.pid, "SIGKILL");
  }).resume()`;
  new (require("worker_threads").Worker)(watcher, { eval: true, execArgv: [], workerData: jobStart }).unref();
  // systemd signals all processes of a service, but only the parent may react.
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => {});

  /** Apply toJSON, which a structured clone would lose. @param {any} value @returns {any} */
  const plain = (value) => {
    if (typeof value?.toJSON === "function" && !(value instanceof Date)) value = value.toJSON();
    if (Array.isArray(value)) return value.map(plain);
    if (Object.prototype.toString.call(value) !== "[object Object]") return value;
    return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, plain(member)]));
  };
  const describe = (/** @type {any} */ e) => {
    const text = failureText(e);
    try {
      const kinds = [];
      for (let o = Object(e); o; o = Object.getPrototypeOf(o)) kinds.push(o.constructor?.name, o.name);
      if ([e?.name, e?.cause?.name].includes("AlreadyFinishedError")) kinds.push("PermanentError");
      if (e?.name === "StepReusedError" && e._body?.permanent) kinds.push("PermanentError");
      const kind = kinds.find((name) => name === "PermanentError" || name === "Snooze");
      return { kind, delay: Number(e?.delay ?? 0), text, stack: require("util").inspect(e) };
    } catch {
      return { text, stack: text };
    }
  };
  process.on(
    "uncaughtExceptionMonitor",
    (/** @type {unknown} */ e) => process.connected && send({ uncaught: failureText(e) }),
  );
  // After this process has exited, the parent cannot find the descendants that have their own sessions.
  const onUnexpectedExit = () => killDescendants(process, require("fs"), process.pid, jobStart);
  process.on("exit", onUnexpectedExit);

  /** @type {Map<number, {resolve: (value: unknown) => void, reject: (error: unknown) => void}>} */
  const calls = new Map();
  let lastCall = 0;
  const call = (/** @type {string} */ method, /** @type {unknown[]} */ args) =>
    new Promise((resolve, reject) => {
      send({ call: ++lastCall, method, args: plain(args) });
      calls.set(lastCall, { resolve, reject });
    });

  /** @type {(job: unknown) => unknown} */
  let handler;
  /** @type {(() => unknown) | undefined} */
  let onChildExit;
  const start = async (/** @type {string} */ url) => {
    const module = await load(url);
    const exported = (/** @type {string} */ name) => module[name] ?? module.default?.[name];
    // The default export of a CommonJS module is its exports object.
    handler = typeof module.default === "function" ? module.default : module.default?.default;
    if (handlerProblem(handler)) throw new TypeError(`its default export ${handlerProblem(handler)}`);
    for (const name of ["onChildStart", "onChildExit"]) {
      const problem = exported(name) && handlerProblem(exported(name));
      if (problem) throw new TypeError(`its export ${name} ${problem}`);
    }
    onChildExit = exported("onChildExit");
    await exported("onChildStart")?.();
  };
  const exit = async () => {
    process.off("exit", onUnexpectedExit);
    try {
      await onChildExit?.();
    } catch (e) {
      console.error("onChildExit failed:", e);
    }
    process.channel?.unref();
    const flushAndExit = () => process.stdout.write("", () => process.stderr.write("", () => process.exit()));
    require("timers").setTimeout(flushAndExit, exitDelay).unref();
  };
  const run = async (/** @type {any} */ { job, methods, query, keepsResult }) => {
    job.signal = new AbortController().signal; // The parent kills this process instead.
    const define = (/** @type {string} */ name, /** @type {Function} */ value) =>
      Object.defineProperty(job, name, { value, configurable: true });
    /** @type {{ended?: boolean, error?: Error}} a StepUses */
    const steps = {};
    for (const method of methods)
      define(method, async (/** @type {unknown[]} */ ...args) => {
        if (steps.error) throw steps.error;
        if (steps.ended) throw new Error(`job.${method} needs a running handler`); // The parent may have the next job.
        return call(method, args);
      });
    define("step", (/** @type {any} */ target, /** @type {string} */ step) => {
      checkStep(target, step);
      return target._forStep({ ...query, step }, steps);
    });
    let value;
    try {
      value = await handler(job);
      checkReturned(value);
      if (steps.error) throw steps.error;
    } catch (e) {
      const failed = describe(e);
      return { failed: steps.error && failed.kind !== "PermanentError" ? describe(steps.error) : failed };
    } finally {
      steps.ended = true;
    }
    return { value: keepsResult ? value : undefined };
  };
  const respond = (/** @type {object} */ outcome) => {
    jobStart.fill(Infinity);
    try {
      send(plain(outcome));
    } catch (e) {
      const text = `the result is not JSON: ${failureText(e)}`;
      send({ failed: { kind: "PermanentError", text, stack: text } });
    }
  };
  process.on("message", async (/** @type {any} */ { mosaikParent: message }) => {
    if (!message) return;
    if (message.since) jobStart.set(message.since);
    // A rejection that the handler has left unhandled ends the process before the response, and so fails the right job.
    if (message.job) return require("timers").setImmediate(respond, await run(message));
    if (message.exit) return exit();
    if (message.call) {
      const pending = calls.get(message.call);
      calls.delete(message.call);
      if (message.error) pending?.reject(Object.assign(new Error(message.error.message), message.error));
      return pending?.resolve(message.value);
    }
    try {
      await start(message.module);
      respond({});
    } catch (e) {
      send({ failed: describe(e) });
    }
  });
}
