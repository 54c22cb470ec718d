// The encoding of names, keys, values and durations in requests and responses.

import { invalid } from "./errors.mjs";

// BigInts pass through JSON.stringify and JSON.parse as strings with this prefix. It never leaves the process.
const bigIntPrefix = Array.from({ length: 3 }, () => Math.random().toString(36).slice(2)).join("") + ":";

// Matches a string or a number. It takes linear time only in valid JSON, where every string is terminated.
const scalarPattern = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

// Matches the digits of every unsafe integer. V8 skips ahead only over characters that are written out, so /\d{16}/
// would take almost as long as JSON.parse.
const manyDigits = /\d\d\d\d\d\d\d\d\d{8}/;
const maxPlainDepth = 32; // ends the recursion of isPlain in a circular value

/** Report whether an object has a built-in type, such as Map, Error or Promise. @param {object} v */
const isBuiltin = (v) => Object.prototype.toString.call(v) !== "[object Object]";

/** Report whether JSON.stringify writes a value in the form that decoded reads as a BigInt. @param {unknown} v */
const isLargeWhole = (v) => typeof v === "number" && Math.abs(v) > Number.MAX_SAFE_INTEGER && Math.abs(v) < 1e21;

/**
 * Return a value as JSON. Throw if JSON.stringify would drop or replace a part of it.
 * @param {any} value
 * @param {boolean} [exponents] a large Number ends in "e0", so that it is not read as a BigInt. Keys must keep their digits.
 * @returns {string}
 */
export function encoded(value, exponents = true) {
  if (isPlain(value, maxPlainDepth)) return JSON.stringify(value); // A replacer makes it several times slower.
  let found = false;
  const text = JSON.stringify([value], function (name, v) {
    wellFormed("", name);
    if (typeof v === "string") return wellFormed("", v);
    const problem = unrepresentable(this, name, v);
    if (problem) throw invalid("", `JSON cannot represent ${problem}`);
    const exponent = exponents && isLargeWhole(v) ? "e0" : "";
    if (typeof v !== "bigint" && !exponent) return v;
    found = true;
    return bigIntPrefix + v + exponent;
  }).slice(1, -1);
  return found ? text.replace(new RegExp(`"${bigIntPrefix}(-?\\d+(?:e0)?)"`, "g"), "$1") : text;
}

/**
 * Report whether a value consists only of literals, arrays and plain objects that encoded neither rejects nor converts.
 * @param {any} value @param {number} depth how many levels it may have @returns {boolean}
 */
function isPlain(value, depth) {
  if (typeof value === "string") return value.isWellFormed();
  if (typeof value === "number") return Math.abs(value) <= Number.MAX_SAFE_INTEGER;
  if (typeof value === "boolean" || value === null) return true;
  if (typeof value !== "object" || depth === 0 || "toJSON" in value) return false;
  // Unlike every, findIndex visits the holes of an array.
  if (Array.isArray(value)) return value.findIndex((member) => !isPlain(member, depth - 1)) < 0;
  if (Object.getPrototypeOf(value) !== Object.prototype || isBuiltin(value)) return false;
  for (const name in value) {
    const member = value[name];
    if (!name.isWellFormed() || (member !== undefined && !isPlain(member, depth - 1))) return false;
  }
  return true;
}

/**
 * Return a deep copy of a result of decoded. structuredClone takes ten times as long.
 * @template T @param {T} value @returns {T}
 */
export function copyOfDecoded(value) {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return /** @type {T} */ (value.map(copyOfDecoded));
  const copy = { ...value };
  for (const name of /** @type {(keyof T)[]} */ (Object.keys(copy))) copy[name] = copyOfDecoded(copy[name]);
  return copy;
}

/** Return a key, a priority or an amount in the form in which a whole number is an exact integer. @param {any} value */
export const exactInteger = (value) => (isLargeWhole(value) ? BigInt(String(value)) : value);

/**
 * Describe a member of an object or an array that has no JSON form, or return "".
 * @param {any} parent @param {string} name @param {any} value the member, or the result of its toJSON method
 */
function unrepresentable(parent, name, value) {
  if (value === undefined) return Array.isArray(parent) ? "undefined; use null" : ""; // A missing property is undefined.
  if (value === null) return parent[name] instanceof Date ? "an invalid Date" : "";
  if (typeof value === "number") return Number.isFinite(value) ? "" : String(value);
  if (typeof value === "function" || typeof value === "symbol") return "a " + typeof value;
  if (typeof value !== "object" || Array.isArray(value)) return "";
  if (ArrayBuffer.isView(parent[name])) return "binary data; convert it to Base64"; // A Buffer has a toJSON method.
  const prototype = Object.getPrototypeOf(value);
  const plain = !prototype || !Object.getPrototypeOf(prototype);
  if (!isBuiltin(value) && (plain || Object.keys(value).length > 0)) return "";
  return `this ${value.constructor?.name || "object"}; convert it to a plain object, an array or a string`;
}

/**
 * Return a string, or throw if it has a lone surrogate, which UTF-8 encoders replace with U+FFFD.
 * @param {string} field @param {string} text
 */
function wellFormed(field, text) {
  if (text.isWellFormed()) return text;
  throw invalid(field, `the string ${JSON.stringify(text.slice(0, 80))} has a lone surrogate`);
}

/** Parse JSON. An integer outside the safe range becomes a BigInt. @param {string} text @returns {any} */
export function decoded(text) {
  const value = JSON.parse(text); // It also validates the text for scalarPattern.
  if (!manyDigits.test(text)) return value;
  const safe = text.replace(scalarPattern, (part) =>
    /^-?\d{16,}$/.test(part) && !Number.isSafeInteger(Number(part)) ? `"${bigIntPrefix}${part}"` : part,
  );
  return JSON.parse(safe, (_, v) =>
    typeof v === "string" && v.startsWith(bigIntPrefix) ? BigInt(v.slice(bigIntPrefix.length)) : v,
  );
}

/** Return a name as a path segment. @param {string} name */
export function quoted(name) {
  if (["string", "number", "bigint"].includes(typeof name)) return encodeURIComponent(wellFormed("name", `${name}`));
  throw invalid("name", `a name must be a string, not ${name === null ? null : typeof name}`);
}

/**
 * Return a key or a sequence number. Throw if it is missing, or if it may have been rounded to another one.
 * @template T @param {string} field @param {T} id
 */
export function identifier(field, id) {
  if (id === undefined || id === null) throw invalid(field, `the ${field} is ${id}`);
  if (Number.isInteger(id) && !Number.isSafeInteger(id))
    throw invalid(field, `the ${field} ${id} is outside the range of safe integers; use a BigInt`);
  return id;
}

/** Return a string unchanged, and any other value as JSON. @param {any} value @returns {string} */
export const plainText = (value) => (typeof value === "string" ? value : encoded(value, false));

/** Return a key or an element in the form used in a URL. @param {any} key */
export const keyText = (key) => wellFormed("key", plainText(identifier("key", key)));

/**
 * Return the path suffix for a list position. A string such as "clear" would select another route.
 * @param {number} position
 */
export function positionPath(position) {
  if (/^[-+]?\d+$/.test(String(position))) return "/" + position;
  throw invalid("position", `position must be an integer, not ${position}`);
}

/** Round a duration. Only 0 becomes 0, which means "no limit" or "the default". @param {number} time */
export const wholeMilliseconds = (time) => Math.round(time) || Math.sign(time);

/** @param {number} time */
export const durationText = (time) => wholeMilliseconds(time) + "ms";

/** Return the milliseconds of a Go duration such as "1m30s". @param {string} text */
export function parseDuration(text) {
  /** @type {Record<string, number>} */
  const units = { h: 3_600_000, m: 60_000, s: 1000, ms: 1, us: 1e-3, µs: 1e-3, ns: 1e-6 };
  return [...text.matchAll(/([\d.]+)([^\d.]+)/g)].reduce((sum, [, n, unit]) => sum + Number(n) * units[unit], 0);
}

const textParameters = ["source", "prefix", "order_by"];

/**
 * Return a query string with the parameters that are set. Numbers are durations. A key is always set, and may have any
 * type.
 * @param {Record<string, any>} query
 */
export function queryText(query) {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (name === "key") search.append(name, keyText(value));
    else if (textParameters.includes(name) && typeof (value ?? "") !== "string")
      throw invalid(name, `${name} must be a string, not ${typeof value}`);
    else if (typeof value === "number" && value !== 0) search.append(name, durationText(value));
    else
      for (const v of Array.isArray(value) ? value : [value]) if (v) search.append(name, wellFormed(name, String(v)));
  }
  return `${search}` && "?" + search;
}
