// The token of a client, which can change while the client runs.

import { invalid } from "./errors.mjs";
import { environment, importBuiltin } from "./platform.mjs";

const maxTokenLength = 1 << 16;

/** The bearer token. One from a function or a file is read again after a server has rejected it. */
export class Token {
  value = "";
  accepted = false; // a request has succeeded, so a rejection most likely means that the token has expired
  /** @type {(() => Promise<string>) | undefined} */
  #source;
  #stale = false;
  #readAt = 0;
  /** @type {Promise<void> | undefined} */
  #reading;

  /** @param {string | (() => string | Promise<string>)} token @param {string} file @param {string} inURL */
  constructor(token, file, inURL) {
    if (token && file) throw invalid("tokenFile", "pass either token or tokenFile, not both");
    const given = file ? "" : token || inURL;
    const path = given ? "" : file || environment("MOSAIK_WEB_TOKEN_FILE");
    if (typeof given === "function") this.#source = async () => checkedToken(await given(), "token", "the result");
    else if (path) this.#source = () => readToken(path);
    else this.value = (given || environment("MOSAIK_WEB_TOKEN")).trim();
    this.#stale = this.#source !== undefined;
  }

  /** Record that a server has rejected a value, and return whether the token can change. @param {string} value */
  reject(value) {
    if (this.#source && value === this.value) this.#stale = true;
    return this.#source !== undefined;
  }

  /** Make the next request read the token if half of the time from the last read to its expiry has passed. */
  renewEarly() {
    if (Date.now() >= (this.#readAt + tokenExpiry(this.value)) / 2) this.reject(this.value);
  }

  /** Start to read the token if it is unknown or was rejected. Only a failure of the first read is thrown. */
  refresh() {
    if (!this.#source || !this.#stale) return undefined;
    return (this.#reading ??= this.#source()
      .then(
        (value) => void ([this.value, this.#stale, this.#readAt] = [value, false, Date.now()]),
        (e) => {
          if (!this.value) throw e;
          this.#stale = false;
          console.warn(`cannot renew the token: ${e?.message}`);
        },
      )
      .finally(() => (this.#reading = undefined)));
  }
}

/** Return when a JSON Web Token expires, like Date.now, or Infinity for any other token. @param {string} token */
function tokenExpiry(token) {
  try {
    return 1000 * JSON.parse(atob(token.split(".")[1].replaceAll("-", "+").replaceAll("_", "/"))).exp || Infinity;
  } catch {
    return Infinity;
  }
}

/** @param {string} path */
async function readToken(path) {
  const fs = await importBuiltin("fs/promises");
  const data = await fs.readFile(path).catch((/** @type {Error} */ e) => {
    throw invalid("tokenFile", `cannot read the token file: ${e.message}`);
  });
  const encoding = data[0] === 0xff ? "utf-16le" : data[0] === 0xfe ? "utf-16be" : "utf-8";
  return checkedToken(new TextDecoder(encoding).decode(data), "tokenFile", path);
}

/** @param {unknown} text @param {string} field @param {string} origin */
function checkedToken(text, field, origin) {
  const token = typeof text === "string" ? text.trim() : "";
  if (token && token.length <= maxTokenLength && !/[\x00-\x1f\x7f\ufffd]/.test(token)) return token;
  throw invalid(field, `${field}: ${origin} must be a single line of text with only the token`);
}
