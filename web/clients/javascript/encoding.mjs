// The encoding of names, keys, values and durations in requests and responses.

import { invalid } from "./errors.mjs";

// BigInts pass through JSON.stringify and JSON.parse as strings with this prefix. It never leaves the process.
const bigIntPrefix = Array.from({ length: 3 }, () => Math.random().toString(36).slice(2)).join("") + ":";

/** @param {any} value @returns {string} */
export function encoded(value) {
  let found = false;
  const text = JSON.stringify(value ?? null, (_, v) => {
    if (typeof v === "number" && !Number.isFinite(v)) throw invalid("", `JSON cannot represent ${v}`);
    if (typeof v !== "bigint") return v;
    found = true;
    return bigIntPrefix + v;
  });
  return found ? text.replace(new RegExp(`"${bigIntPrefix}(-?\\d+)"`, "g"), "$1") : text;
}

/** Parse JSON. An integer outside the safe range becomes a BigInt. @param {string} text @returns {any} */
export function decoded(text) {
  if (text === "") return undefined;
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  const safe = text.replace(/"(?:[^"\\]+|\\.)*"|-?\d[\d.eE+-]*/g, (part) =>
    /^-?\d{16,}$/.test(part) && !Number.isSafeInteger(Number(part)) ? `"${bigIntPrefix}${part}"` : part,
  );
  return JSON.parse(safe, (_, v) =>
    typeof v === "string" && v.startsWith(bigIntPrefix) ? BigInt(v.slice(bigIntPrefix.length)) : v,
  );
}

/** Return a name as a path segment. @param {string} name */
export const quoted = (name) => encodeURIComponent(name);

/** Return a key or an element in the form used in a query. @param {any} key @returns {string} */
export const keyText = (key) => (typeof key === "string" ? key : encoded(key));

/**
 * Return the path suffix for a list position. A string such as "clear" would select another route.
 * @param {number} position
 */
export function positionPath(position) {
  if (/^[-+]?\d+$/.test(String(position))) return "/" + position;
  throw invalid("position", `position must be an integer, not ${position}`);
}

/** @param {number} milliseconds */
export const durationText = (milliseconds) => Math.round(milliseconds) + "ms";

/** Return the milliseconds of a Go duration such as "1m30s". @param {string} text */
export function parseDuration(text) {
  /** @type {Record<string, number>} */
  const units = { h: 3_600_000, m: 60_000, s: 1000, ms: 1, us: 1e-3, µs: 1e-3, ns: 1e-6 };
  return [...text.matchAll(/([\d.]+)([^\d.]+)/g)].reduce((sum, [, n, unit]) => sum + Number(n) * units[unit], 0);
}

/**
 * Return a query string with the parameters that are set. Numbers are durations. Only a key may be empty.
 * @param {Record<string, any>} query
 */
export function queryText(query) {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    for (const v of [value].flat()) {
      if (typeof v === "number" ? v > 0 : v || name === "key")
        search.append(name, typeof v === "number" ? durationText(v) : String(v));
    }
  }
  return `${search}` && "?" + search;
}
