// Checks of handlers, and descriptions of their failures. Child processes evaluate the source of these functions, so they
// must not use anything else from this client.

/** Return why a value cannot be a handler, or "". @param {any} handler */
export function handlerProblem(handler) {
  if (typeof handler !== "function") return "is not a function";
  if (/GeneratorFunction/.test(handler[Symbol.toStringTag]))
    return "is a generator function, whose body would never run";
  return handler.prototype && /^class\b/.test(Function.prototype.toString.call(handler)) ? "is a class" : "";
}

/** Throw if a handler has returned work that has not run. @param {any} value */
export function checkReturned(value) {
  if (typeof value?.next !== "function" || typeof value.throw !== "function") return;
  throw new TypeError("the handler returned a generator, which does not run unless the handler iterates over it");
}

/** Throw unless these are valid arguments of step. @param {any} target @param {any} name */
export function checkStep(target, name) {
  let problem = "";
  if (name?._forStep && !target?._forStep) problem = "the arguments are swapped";
  else if (typeof target?._forStep !== "function") problem = "the target must be a collection or a log";
  else if (typeof name !== "string" || !name) problem = "the name must be a string that is not empty";
  if (problem) throw new TypeError(`step(target, name): ${problem}, as in step(net.map("fees"), "fee")`);
}

/**
 * Describe any thrown value with its message, an empty line, and a traceback of its innermost stack frames and its causes.
 * The traceback has no empty line. Both parts are limited to twice the size that a queue keeps.
 * @param {any} error
 */
export function failureText(error) {
  const [maxBytes, maxCauses, framesBeforeCause] = [2048, 3, 3];
  const encode = (/** @type {string} */ text) => new TextEncoder().encode(text);
  const truncate = (/** @type {string} */ text, /** @type {number} */ bytes) =>
    new TextDecoder().decode(encode(text).subarray(0, bytes), { stream: true }); // It omits a partial character.
  const causeOf = (/** @type {any} */ e) => e?.cause ?? (e instanceof AggregateError ? e.errors[0] : undefined);
  const lines = [];
  try {
    if (typeof error?._failureText === "string") return error._failureText; // from a child process
    for (let e = error, depth = 0; depth === 0 || (e && depth <= maxCauses); e = causeOf(e), depth++) {
      const text = String(e) === "[object Object]" ? String(e.message ?? JSON.stringify(e)) : String(e);
      lines.push(depth === 0 ? text : "caused by " + text.slice(0, maxBytes).replace(/\s*[\r\n]\s*/g, " "));
      const frames = String(e?.stack)
        .replace(text, "")
        .split("\n")
        .filter((line) => /^\s+at |^[^@]*@.*:\d+$/.test(line) && !/node:internal|\[eval\]/.test(line));
      lines.push(...frames.slice(0, causeOf(e) ? framesBeforeCause : undefined));
    }
  } catch {
    // A getter or a conversion has thrown. The lines so far are still useful.
  }
  const [message = "the handler threw a value without a string form", ...rest] = lines;
  return truncate(message, maxBytes) + "\n\n" + truncate(rest.join("\n"), maxBytes);
}
