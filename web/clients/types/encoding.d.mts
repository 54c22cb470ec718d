/**
 * Return a value as JSON. Throw if JSON.stringify would drop or replace a part of it.
 * @param {any} value
 * @param {boolean} [exponents] a large Number ends in "e0", so that it is not read as a BigInt. Keys must keep their digits.
 * @returns {string}
 */
export declare function encoded(value: any, exponents?: boolean): string;
/**
 * Return a deep copy of a result of decoded. structuredClone takes ten times as long.
 * @template T @param {T} value @returns {T}
 */
export declare function copyOfDecoded<T>(value: T): T;
/** Return a key, a priority or an amount in the form in which a whole number is an exact integer. @param {any} value */
export declare const exactInteger: (value: any) => any;
/** Parse JSON. An integer outside the safe range becomes a BigInt. @param {string} text @returns {any} */
export declare function decoded(text: string): any;
/** Return a name as a path segment. @param {string} name */
export declare function quoted(name: string): string;
/**
 * Return a key or a sequence number. Throw if it is missing, or if it may have been rounded to another one.
 * @template T @param {string} field @param {T} id
 */
export declare function identifier<T>(field: string, id: T): T & {};
/** Return a string unchanged, and any other value as JSON. @param {any} value @returns {string} */
export declare const plainText: (value: any) => string;
/** Return a key or an element in the form used in a URL. @param {any} key */
export declare const keyText: (key: any) => string;
/**
 * Return the path suffix for a list position. A string such as "clear" would select another route.
 * @param {number} position
 */
export declare function positionPath(position: number): string;
/** Round a duration. Only 0 becomes 0, which means "no limit" or "the default". @param {number} time */
export declare const wholeMilliseconds: (time: number) => number;
/** @param {number} time */
export declare const durationText: (time: number) => string;
/** Return the milliseconds of a Go duration such as "1m30s". @param {string} text */
export declare function parseDuration(text: string): number;
/**
 * Return a query string with the parameters that are set. Numbers are durations. A key is always set, and may have any
 * type.
 * @param {Record<string, any>} query
 */
export declare function queryText(query: Record<string, any>): string;
