// Turns what an attempt has received into a value or an error.

import { decoded } from "./encoding.mjs";
import { MosaikError } from "./errors.mjs";
import { isUntrusted } from "./platform.mjs";
/** @import { Server } from "./cluster.mjs" */
/** @import { HTTPResponse } from "./platform.mjs" */

export const maxResponseLength = 1 << 28; // characters of a response or an event

/**
 * @typedef {{status: number, body?: any, replicated?: boolean}} ParsedResponse replicated reports that the response is
 *   the recorded outcome of the idempotency key.
 */

/** Return the error for a request that got no response. @param {Server} server @param {any} cause */
export function noResponse(server, cause) {
  const expired = (cause?.cause ?? cause)?.code === "CERT_HAS_EXPIRED";
  const remedy = expired ? "; renew the server's certificate" : "; pass the CA's certificate as caFile";
  const advice = isUntrusted(cause) ? remedy : "";
  const message = `no response from ${server.url}: ${cause?.cause?.message || cause?.message || cause?.code}${advice}`;
  return new MosaikError(0, { code: "unavailable", message }, cause);
}

/**
 * Return the status and the decoded body of a complete response.
 * @param {HTTPResponse} http @param {string} text @returns {ParsedResponse}
 */
export function parseResponse(http, text) {
  if (http.status >= 300 && http.status < 400) {
    const message = `the request was redirected to ${http.header("location") || "another URL"}; connect to that server`;
    return { status: http.status, body: { message } };
  }
  try {
    // The status of a deferred response follows the heartbeats.
    if (http.header("mosaik-deferred")) return decoded(text);
    const body = http.status === 204 ? undefined : decoded(text);
    return { status: http.status, body, replicated: http.header("mosaik-idempotency") !== "" };
  } catch {
    if (http.status < 300) throw new Error(`the response is incomplete or is not JSON: ${text.slice(0, 80)}`);
    return { status: http.status, body: { message: text.slice(0, 500) } }; // an error page from a proxy
  }
}
