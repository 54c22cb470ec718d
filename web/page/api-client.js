// The base of the clients that read and write one collection through the HTTP API.

import { checkSession } from "./session.js";

const paths = { map: "maps", set: "sets", vec: "lists", cell: "cells", once: "onces", queue: "queues", lock: "locks", log: "logs" };
const reloadInterval = 1000;
const readTimeout = 15000; // above the server's timeout
export const retryDelay = 5000;

/**
 * isReadable reports whether the page can read a kind of collection.
 * @param {string} kind
 */
export function isReadable(kind) {
	return Object.hasOwn(paths, kind);
}

/**
 * text formats a key or a value: a string without quotes, and anything else as JSON.
 * @param {unknown} value
 */
export function text(value) {
	return typeof value === "string" ? value : value === undefined ? "" : JSON.stringify(value);
}

/**
 * parse parses JSON and keeps the source text of integers that JavaScript would round.
 * @param {string} json
 */
export function parse(json) {
	return JSON.parse(json, (_, value, context) =>
		(typeof value === "number" && Number.isInteger(value) && !Number.isSafeInteger(value) && context?.source ? JSON.rawJSON(context.source) : value));
}

/**
 * query formats a query string without its empty parameters.
 * @param {Record<string, string | number | undefined>} params
 */
export function query(params) {
	return `?${new URLSearchParams(Object.entries(params).filter(([, value]) => value !== undefined && value !== ""))}`;
}

// Pager holds the position in a listing whose pages end with the cursor of the next page.
export class Pager {
	after = ""; // cursor of the current page
	/** @type {string[]} cursors of the previous pages */
	before = [];
	/** @type {string | undefined} */
	next;

	forward() {
		if (this.next) {
			this.before.push(this.after);
			[this.after, this.next] = [this.next, undefined];
		}
	}

	back() {
		this.after = this.before.pop() ?? "";
	}
}

/**
 * @typedef {{value?: any, json?: string, etag?: string | null, missing?: boolean, trimmed?: {oldest: number}, changed?: boolean,
 *     misdirected?: boolean, aborted?: boolean, lost?: boolean}} Response
 */

// ApiClient sends the requests of one view. A subclass implements load, which fetches the data of the view and returns
// undefined after an error, and accept, which stores that data.
export class ApiClient {
	/**
	 * @param {string} kind
	 * @param {string} name
	 * @param {() => void} refresh renders the page
	 */
	constructor(kind, name, refresh) {
		Object.assign(this, { kind, name, refresh });
		this.resource = `${paths[kind]}/${encodeURIComponent(name)}`;
		this.path = `api/${this.resource}`;
		this.reads = 0;
		this.visibilityListener = () => this.onVisibilityChange();
		addEventListener("visibilitychange", this.visibilityListener);
	}

	onVisibilityChange() {
		if (!document.hidden) {
			this.read();
		}
	}

	close() {
		this.closed = true;
		removeEventListener("visibilitychange", this.visibilityListener);
		clearTimeout(this.timer);
	}

	// read loads and displays the data of the view.
	async read() {
		clearTimeout(this.timer); // A scheduled read would supersede this one, and repeat its work.
		this.timer = undefined;
		this.reads++;
		const [sequence, start] = [this.reads, performance.now()];
		const data = await this.load();
		if (this.closed || sequence !== this.reads) { // A later read has superseded this one.
			return;
		}
		if (!data) {
			this.scheduleRead(retryDelay);
			return;
		}
		this.readTime = performance.now() - start;
		this.error = undefined;
		this.accept(data);
		this.loaded = true;
		this.refresh();
	}

	scheduleRead(delay = reloadInterval) {
		this.timer ??= setTimeout(() => {
			this.timer = undefined;
			if (!document.hidden && !this.closed) {
				this.read();
			}
		}, delay);
	}

	// poll schedules the next read of a view that has no event stream. Slow reads are repeated less often, so that the
	// page does not load the members of a large collection.
	poll() {
		this.scheduleRead(Math.min(Math.max(reloadInterval, 5 * this.readTime), retryDelay));
	}

	/**
	 * allows asks the server whether this page may send a write to a path below the collection.
	 * @param {string} method
	 * @param {string} rest
	 */
	async allows(method, rest) {
		try {
			const response = await fetch(this.path + rest, { method: "OPTIONS" });
			return (response.headers.get("Allow") ?? "").includes(method);
		} catch {
			return false;
		}
	}

	/**
	 * send sends a request and returns the result. On an error, it displays the message and returns undefined. A read
	 * error stays until the view is read, and a write error until the user's next action.
	 * @param {string} method
	 * @param {string} rest path and query below the collection
	 * @param {{value?: string, headers?: Record<string, string>, errorField?: string}} [options] errorField is the field
	 *     that receives the message
	 * @returns {Promise<Response | undefined>}
	 */
	async send(method, rest, { value, headers = {}, errorField } = {}) {
		const reading = method === "GET";
		const messageField = errorField ?? (reading ? "error" : "notice");
		try {
			const obstacle = await this.obstacle(this.path + rest.split("?")[0]);
			if (obstacle) {
				this[messageField] = obstacle;
				this.refresh();
				return undefined;
			}
			// The server parses plain text according to the collection's type.
			const response = await fetch(this.path + rest, {
				method, body: value, headers: { "Content-Type": "text/plain", ...headers }, signal: reading ? AbortSignal.timeout(readTimeout) : undefined,
			});
			if (response.status === 401) {
				checkSession();
			}
			const server = response.headers.get("Mosaik-Server");
			this.server = server ?? this.server;
			const json = (await response.text()).trim();
			const result = response.status === 204 ? undefined : parse(json);
			if (response.ok) {
				return { value: result, json, etag: response.headers.get("ETag") };
			}
			// The collection exists, but the element does not.
			if (reading && response.status === 404 && result?.field) {
				return { missing: true };
			}
			if (reading && response.status === 410 && result?.oldest) {
				return { trimmed: result };
			}
			if (reading && result?.code === "aborted") {
				return { aborted: true };
			}
			const uncertain = !reading && this.attempt?.uncertain; // An earlier attempt may have been applied.
			if (response.status === 409 && !uncertain && server && server !== (headers["Mosaik-Server"] ?? server)) {
				return { misdirected: true };
			}
			if (response.status === 412 && !uncertain) {
				return { changed: true };
			}
			this[messageField] = result?.message ?? `The server responded with status ${response.status}`;
			if (uncertain && [429, 503].includes(response.status) && result?.effect === "none") {
				this.refresh();
				return { lost: true };
			}
			if (uncertain || (result?.effect === "unknown" && !reading)) {
				this[messageField] += ". The write may have been applied; check before you retry";
			}
		} catch {
			this[messageField] = reading ? "The server does not respond." : "The server does not respond. It is safe to retry: the write is applied at most once.";
			this.refresh();
			return reading ? undefined : { lost: true };
		}
		this.refresh();
		return undefined;
	}

	/**
	 * obstacle returns the reason why the browser or a proxy would turn a path into another path, or undefined.
	 * @param {string} path
	 * @returns {Promise<string | undefined>}
	 */
	async obstacle(path) {
		if (/\/\.\.?(\/|$)/.test(path)) {
			return "A browser cannot address the names “.” and “..”. Use the command instead.";
		}
		if (path.includes("%2F") && !this.keepsPaths) { // This path does not exist unless a proxy decodes it.
			const { status } = await fetch("api/maps%2Fprobe?limit=0");
			this.keepsPaths = status === 404;
			if (status === 400) {
				return "A proxy decodes paths, so this page cannot address a name that contains a slash.";
			}
			if (status !== 404) {
				throw new Error(`status ${status}`);
			}
		}
		return undefined;
	}

	/**
	 * sendOnce sends a write, and returns undefined if it failed. If the user retries after a lost response, the write is
	 * applied at most once: each attempt names the server that knows its idempotency key, and other servers reject it.
	 * @param {string} method
	 * @param {string} rest
	 * @param {string} [value]
	 * @param {Record<string, string>} [headers]
	 * @returns {Promise<Response | undefined>}
	 */
	async sendOnce(method, rest, value, headers) {
		const what = JSON.stringify([method, rest, value, headers]);
		if (this.attempt?.what !== what) {
			this.attempt = { what, key: Array.from(crypto.getRandomValues(new Uint32Array(4))).join("-"), server: this.server };
		}
		const attempt = this.attempt;
		const send = () => this.send(method, rest, {
			value, headers: { "Idempotency-Key": attempt.key, ...(attempt.server && { "Mosaik-Server": attempt.server }), ...headers },
		});
		this.notice = this.report = undefined;
		let response = await send();
		if (response?.misdirected) { // after a restart, or behind a load balancer
			attempt.server = undefined;
			response = await send();
		}
		if (response?.lost) {
			attempt.uncertain = true;
			attempt.server ??= "unknown"; // Every server rejects this ID.
			return undefined;
		}
		this.attempt = undefined;
		return response;
	}

	/**
	 * act sends a write, reports its result to the user, and reads the view again. It returns whether the write succeeded.
	 * @param {string} method
	 * @param {string} rest
	 * @param {(outcome: any) => string} describe returns the report for the body of the response
	 * @param {string} [value]
	 */
	async act(method, rest, describe, value) {
		const response = await this.sendOnce(method, rest, value);
		if (response) {
			this.report = describe(response.value);
			await this.read();
		}
		return Boolean(response);
	}
}
