// The program of a pool's child process.

/**
 * Load a handler, and run the jobs that the parent sends. The child evaluates the source of this function, so it must not
 * use anything else from this client. processes.mjs describes the messages.
 * @param {any} process @param {(name: string) => any} require @param {(url: string) => Promise<any>} load
 */
export async function runChild(process, require, load) {
  // A thread watches the pipe to the parent, so that it also works while a handler blocks the event loop.
  const watcher = `new (require("net").Socket)({ fd: 4, writable: false }).on("error", () => {}).on("close", () =>
    process.kill(process.platform === "win32" ? process.pid : -process.pid, "SIGKILL")).resume()`;
  new (require("worker_threads").Worker)(watcher, { eval: true, execArgv: [] }).unref();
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
    const kinds = [];
    for (let o = Object(e); o; o = Object.getPrototypeOf(o)) kinds.push(o.constructor?.name, o.name);
    if ([e?.name, e?.cause?.name].includes("AlreadyFinishedError")) kinds.push("PermanentError");
    const kind = kinds.find((name) => name === "PermanentError" || name === "Snooze");
    return { kind, delay: Number(e?.delay), text: String(e), stack: require("util").inspect(e) };
  };
  /** @type {Map<number, {resolve: (value: unknown) => void, reject: (error: unknown) => void}>} */
  const calls = new Map();
  let lastCall = 0;
  const call = (/** @type {string} */ method, /** @type {unknown[]} */ args) =>
    new Promise((resolve, reject) => {
      process.send({ call: ++lastCall, method, args: plain(args) });
      calls.set(lastCall, { resolve, reject });
    });

  /** @type {(job: unknown) => unknown} */
  let handler;
  const run = async (/** @type {any} */ { job, methods, query, identity, keepsResult }) => {
    job.signal = new AbortController().signal; // The parent kills this process instead.
    const define = (/** @type {string} */ name, /** @type {Function} */ value) =>
      Object.defineProperty(job, name, { value, configurable: true });
    /** @type {{ended?: boolean, error?: Error}} a StepUses */
    const steps = {};
    for (const method of methods)
      define(method, (/** @type {unknown[]} */ ...args) =>
        steps.error ? Promise.reject(steps.error) : call(method, args),
      );
    define("step", (/** @type {any} */ target, /** @type {string} */ step) =>
      target._forItem({ ...query, step }, undefined, steps),
    );
    define("exactlyOnce", (/** @type {any} */ target, /** @type {string} */ step) => {
      if (identity) return target._forItem({ item: identity, step }, undefined, steps);
      throw Object.assign(new Error("the job has no identity"), { code: "failed_precondition", effect: "none" });
    });
    let value;
    try {
      value = await handler(job);
      if (steps.error) throw steps.error;
    } catch (e) {
      const failed = describe(e);
      return process.send({ failed: steps.error && failed.kind !== "PermanentError" ? describe(steps.error) : failed });
    } finally {
      steps.ended = true;
    }
    try {
      process.send({ value: keepsResult ? plain(value) : undefined });
    } catch (e) {
      process.send({ failed: { ...describe(e), kind: "PermanentError", text: `the result is not JSON: ${e}` } });
    }
  };
  process.on("message", async (/** @type {any} */ message) => {
    if (message.job) return run(message);
    if (message.call) {
      const pending = calls.get(message.call);
      calls.delete(message.call);
      if (message.error) pending?.reject(Object.assign(new Error(message.error.message), message.error));
      return pending?.resolve(message.value);
    }
    try {
      handler = (await load(message.module)).default;
      if (typeof handler !== "function") throw new Error("its default export is not a function");
      process.send({ value: undefined });
    } catch (e) {
      process.send({ failed: describe(e) });
    }
  });
}
