/** Return why a value cannot be a handler, or "". @param {any} handler */
export declare function handlerProblem(handler: any): "" | "is a class" | "is a generator function, whose body would never run" | "is not a function";
/** Throw if a handler has returned work that has not run. @param {any} value */
export declare function checkReturned(value: any): void;
/** Throw unless these are valid arguments of step. @param {any} target @param {any} name */
export declare function checkStep(target: any, name: any): void;
/**
 * Describe any thrown value with its message, an empty line, and a traceback of its innermost stack frames and its causes.
 * The traceback has no empty line. Both parts are limited to twice the size that a queue keeps.
 * @param {any} error
 */
export declare function failureText(error: any): any;
