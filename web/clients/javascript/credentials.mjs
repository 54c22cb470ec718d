// The token of a client, which can change while the client runs.

import { invalid } from "./errors.mjs";
import { builtin, environment } from "./platform.mjs";

const maxTokenFileBytes = 1 << 20;
// The grammar of token files is the same as in the server; see docs/reference/security.md.
const minTokenLength = 16;
const blanks = String.raw`[\s\x85]*`; // Unicode's white space, and the byte-order marks of joined files
const commentOrBlank = new RegExp(`^${blanks}(?:#|$)`);
const tokenLine = new RegExp(String.raw`^${blanks}(["']?)([\w.~+/-]+=*)\1${blanks}$`);
const decorated = /^[._~+/-]{2}|=$/; // a separator, "//old", or a variable without a value
const opensslBase64 = /^[A-Za-z0-9+/]{42}[A-Za-z0-9]=$/;
// Standard Base64, which includes hexadecimal, a UUID, or a JWT.
const generatedToken =
  /^(?:[A-Za-z0-9+/]{32,}=*|[0-9A-Fa-f]{8}(?:-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}|eyJ[\w-]+\.[\w-]+\.[\w-]+)$/;
const urlSafeWithDigit = /^(?=.*\d)[\w-]{32,}=*$/;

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

  /**
   * @param {string | (() => string | Promise<string>) | null | undefined} token @param {string} file
   * @param {string | undefined} inURL
   */
  constructor(token, file, inURL) {
    if (token && file) throw invalid("tokenFile", "pass either token or tokenFile, not both");
    const [path, value] = [environment("MOSAIK_WEB_TOKEN_FILE"), environment("MOSAIK_WEB_TOKEN")];
    if (typeof token === "function")
      this.#source = async () => checkedToken(await token(), "the result of the token function");
    else if (token !== undefined && token !== null) this.value = checkedToken(token, "the option token");
    else if (file) this.#source = () => readToken(file);
    else if (inURL !== undefined) this.value = checkedToken(inURL, "the token in the URL");
    else if (path === "")
      throw invalid("tokenFile", "MOSAIK_WEB_TOKEN_FILE is empty; set it to the path of a token file, or unset it");
    else if (path) this.#source = () => readToken(path);
    else if (value !== undefined) this.value = checkedToken(value, "MOSAIK_WEB_TOKEN");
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

/**
 * Return the first token of a token file. Errors omit the text of a line, because it may be a secret.
 * @param {string} path
 */
async function readToken(path) {
  const fs = builtin("fs/promises");
  const data = await fs.readFile(path).catch((/** @type {Error} */ e) => {
    throw invalid("tokenFile", `cannot read the token file: ${e.message}`);
  });
  const prefix = `cannot use the token file ${path}`;
  if (data.length > maxTokenFileBytes) throw invalid("tokenFile", `${prefix}: it exceeds ${maxTokenFileBytes} bytes`);
  const encoding = data[0] === 0xff ? "utf-16le" : data[0] === 0xfe ? "utf-16be" : "utf-8";
  const lines = new TextDecoder(encoding).decode(data).split(/\r\n?|\n/);
  const undecoded = lines.findIndex((line) => line.includes("\ufffd")); // A fatal decoder would not report the line.
  if (undecoded >= 0) {
    throw invalid("tokenFile", `${prefix}: line ${undecoded + 1}: the text is not UTF-8; save it as UTF-8`);
  }
  const entries = lines.flatMap((line, i) =>
    commentOrBlank.test(line) ? [] : { number: i + 1, token: tokenIn(line) },
  );
  if (entries.length === 0) throw invalid("tokenFile", `${prefix}: it has no token`);
  const several = entries.length > 1;
  const bad = entries.find(({ token }) => !token || (several && !isUnmistakable(token)));
  if (bad) {
    const rule = several
      ? "in a file with several entries, a token is a UUID, a JWT, or a random string of at least 32 hexadecimal or Base64 characters"
      : `a token is a random string of at least ${minTokenLength} letters, digits and -._~+/`;
    const reason = `line ${bad.number} is not a token or a # comment on its own line; ${rule}, like the output of "openssl rand -hex 32"`;
    throw invalid("tokenFile", `${prefix}: ${reason}`);
  }
  return entries[0].token;
}

/** Return the token of a line, or "" if the line is not a token. Only Base64 may look decorated. @param {string} line */
function tokenIn(line) {
  const token = tokenLine.exec(line)?.[2] ?? "";
  const isCommentedOut = token.startsWith("//") && [1, 2].includes(token.length % 4); // two more characters than Base64 has
  const mayBeBase64 = (hasBothCases(token) || opensslBase64.test(token)) && !isCommentedOut;
  return token.length >= minTokenLength && (mayBeBase64 || !decorated.test(token)) ? token : "";
}

/** Report whether a token has a form that labels do not have. @param {string} token */
function isUnmistakable(token) {
  return generatedToken.test(token) || (urlSafeWithDigit.test(token) && hasBothCases(token));
}

/** @param {string} text */
function hasBothCases(text) {
  return /[a-z]/.test(text) && /[A-Z]/.test(text);
}

/** @param {unknown} text @param {string} origin */
function checkedToken(text, origin) {
  if (typeof text !== "string") throw invalid("token", `${origin} must be a string, not ${typeof text}`);
  const token = text.trim();
  if (!token) throw invalid("token", `${origin} is empty; provide a token, or omit it if the server needs none`);
  if (/[\x00-\x1f\x7f]/.test(token))
    throw invalid("token", `${origin} must be a single line of text with only the token`);
  return token;
}
