// The base of the clients that read and write one collection through the HTTP API.

import { withoutPackages } from "./format.js";
import { checkSession } from "./session.js";

const paths = { map: "maps", set: "sets", vec: "lists", cell: "cells", once: "onces", queue: "queues", lock: "locks", log: "logs" };
const reloadInterval = 1000;
const readTimeout = 15000; // above the server's timeout
const writeTimeout = 60000; // includes the upload of a large value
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
 * literal formats a value like text, but quotes a string that could be mistaken for another value, such as "17".
 * @param {unknown} value
 */
export function literal(value) {
	try {
		JSON.parse(text(value));
		return JSON.stringify(value);
	} catch {
		return text(value);
	}
}

/**
 * keyLabel formats a key like text, but quotes a string with characters that cannot be seen, such as a final space.
 * @param {unknown} key
 */
export function keyLabel(key) {
	return typeof key === "string" && /^["\s]|\s$|\p{Cc}/u.test(key) ? JSON.stringify(key) : text(key);
}

/**
 * parse parses JSON and keeps the source text of the numbers that JavaScript would round or format differently.
 * @param {string} json
 */
export function parse(json) {
	return JSON.parse(json, (_, value, context = undefined) =>
		(typeof value === "number" && context && context.source !== String(value) ? /** @type {any} */ (JSON).rawJSON(context.source) : value));
}

/**
 * query formats a query string without its empty parameters.
 * @param {Record<string, string | number | undefined>} params
 */
export function query(params) {
	return `?${new URLSearchParams(Object.entries(params).map(([name, value]) => [name, String(value ?? "")]).filter(([, value]) => value !== ""))}`;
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
		if (this.before.length > 0) {
			[this.after, this.next] = [this.before.pop(), this.after];
		}
	}

	/**
	 * read fetches the current page or, if that has become empty, the last page before it that has rows.
	 * @template {{rows: unknown[], next?: string}} Page
	 * @param {(after: string) => Promise<Page>} fetchPage
	 * @returns {Promise<Page>}
	 */
	async read(fetchPage) {
		const { after } = this;
		const page = await fetchPage(after);
		if (after !== this.after) { // The user has turned the page in the meantime.
			return page;
		}
		if (page.rows.length === 0 && this.before.length > 0) {
			this.back();
			return this.read(fetchPage);
		}
		this.next = page.next;
		return page;
	}
}

// Conflict is the error of an action whose subject is no longer what the user has seen.
export class Conflict extends Error {
	/**
	 * @param {string} message
	 * @param {[string, unknown][]} [versions] labeled values that the user can compare
	 * @param {unknown} [now] the current state, if the action can apply to it instead
	 */
	constructor(message, versions, now) {
		super(message);
		this.versions = versions;
		this.now = now;
	}
}

/**
 * @typedef {{status: number, ok: boolean, value?: any, json: string, etag: string | null, server: string | null, stale: boolean}} Response
 */

/**
 * request is like fetch with a timeout. It leads to the login form if the server no longer accepts the token.
 * @param {string} url
 * @param {string} method
 * @param {string} [body]
 * @param {Record<string, string>} [headers]
 */
async function request(url, method, body, headers) {
	const response = await fetch(url, { method, body, headers, signal: AbortSignal.timeout(["GET", "OPTIONS"].includes(method) ? readTimeout : writeTimeout) });
	if (response.status === 401) {
		checkSession();
	}
	return response;
}

/**
 * messageOf returns the message of an error response as a sentence, without the names of the Go packages that it has passed.
 * @param {Response} response
 */
function messageOf({ value, status }) {
	const message = withoutPackages(value?.message ?? "").replace(/^not applied: /, "") || `the server responded with status ${status}`;
	return `${message.charAt(0).toUpperCase()}${message.slice(1)}${/[.!?]$/.test(message) ? "" : "."}`;
}

/** @type {Map<string, Record<string, any>>} the unsaved input of each collection, which outlasts its view */
export const drafts = new Map();

// ApiClient sends the requests of one view. A subclass implements load, accept and loadAccess. Its methods throw errors
// whose messages are meant for the user.
export class ApiClient {
	busy = false; // An action is in progress.
	/** @type {string | Error | undefined} the result of the latest action */
	outcome;
	/** @type {Error | undefined} why the view cannot be read */
	error;
	/** @type {boolean | undefined} undefined until the server has reported it */
	writable;
	stale = false; // The view was read while no quorum was reachable.

	/**
	 * @param {string} kind
	 * @param {string} name
	 * @param {() => void} refresh renders the page
	 */
	constructor(kind, name, refresh) {
		this.kind = kind;
		this.name = name;
		this.refresh = refresh;
		this.resource = `${paths[kind]}/${encodeURIComponent(name)}`;
		this.path = `api/${this.resource}`;
		this.drafts = drafts.get(this.resource) ?? {};
		drafts.set(this.resource, this.drafts);
		if (!this.drafts.key && !this.drafts.value && !this.drafts.edit) { // Without a draft, no write is a retry.
			this.attempt = undefined;
		}
		this.reads = 0;
		this.readTime = 0;
		this.visibilityListener = () => this.onVisibilityChange();
		addEventListener("visibilitychange", this.visibilityListener);
	}

	// attempt is the latest write while its result is unknown. It stays with the drafts, so that it also protects their retry
	// in a later view.
	get attempt() {
		return this.drafts.attempt;
	}

	set attempt(attempt) {
		this.drafts.attempt = attempt;
	}

	/**
	 * load fetches the data of the view.
	 * @returns {Promise<any>}
	 */
	async load() {}

	/**
	 * accept stores the result of load.
	 * @param {any} _data
	 */
	accept(_data) {}

	// loadAccess sets writable.
	async loadAccess() {}

	// onNavigate is called when the URL has changed, but still selects this collection.
	onNavigate() {}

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
		const [result] = await Promise.allSettled([this.load(), this.writable === undefined && this.loadAccess()]);
		if (this.closed || sequence !== this.reads) { // A later read has superseded this one.
			return;
		}
		if (result.status === "rejected") {
			this.error = result.reason;
			this.scheduleRead(retryDelay);
		} else {
			this.readTime = performance.now() - start;
			this.error = undefined;
			this.accept(result.value);
			this.loaded = true;
		}
		if (this.writable === undefined) {
			this.poll();
		}
		this.refresh();
	}

	scheduleRead(delay = reloadInterval) {
		this.timer ??= setTimeout(() => {
			this.timer = undefined;
			if (this.busy) { // The rows stay in place until the result of the action is shown.
				this.scheduleRead();
			} else if (!document.hidden && !this.closed) {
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
		const response = await request(this.path + rest, "OPTIONS");
		if (!response.ok) {
			throw new Error(`status ${response.status}`);
		}
		return (response.headers.get("Allow") ?? "").includes(method);
	}

	/**
	 * send sends a request, and returns undefined if it gets no complete response.
	 * @param {string} method
	 * @param {string} rest path and query below the collection
	 * @param {string} [body]
	 * @param {Record<string, string>} [headers]
	 * @returns {Promise<Response | undefined>}
	 */
	async send(method, rest, body, headers) {
		let obstacle;
		try {
			obstacle = await this.obstacle(this.path + rest.split("?")[0]);
			if (!obstacle) {
				const response = await request(this.path + rest, method, body, headers);
				const { status, ok } = response;
				const server = response.headers.get("Mosaik-Server");
				this.server = server ?? this.server;
				const json = (await response.text()).trim();
				return { status, ok, json, value: status === 204 ? undefined : parse(json), etag: response.headers.get("ETag"), server, stale: response.headers.has("Mosaik-Stale") };
			}
		} catch {
			return undefined;
		}
		throw new Error(obstacle);
	}

	/**
	 * get reads a path below the collection.
	 * @param {string} rest
	 * @param {(response: Response) => unknown} [isExpected] selects the error responses that are returned instead of thrown
	 */
	async get(rest, isExpected) {
		const response = await this.send("GET", rest);
		if (!response?.ok && !(response && isExpected?.(response))) {
			throw new Error(response ? messageOf(response) : "The server does not respond.");
		}
		return response;
	}

	/**
	 * getShown is like get, but accepts stale data, so that the view also works without a quorum. An action must not depend on its result.
	 * @param {string} rest
	 * @param {(response: Response) => unknown} [isExpected]
	 */
	async getShown(rest, isExpected) {
		const response = await this.get(`${rest}${rest.includes("?") ? "&" : "?"}strong=false`, isExpected);
		this.stale = response.stale;
		return response;
	}

	/**
	 * lookUp reads an element, and returns undefined if the collection does not have it.
	 * @param {string} rest
	 * @param {ApiClient["get"]} [get] reads the path
	 */
	async lookUp(rest, get = this.get) {
		const response = await get.call(this, rest, ({ status, value }) => status === 404 && value?.field);
		return response.ok ? response : undefined;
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
			const { status } = await request("api/maps%2Fprobe?limit=0", "GET");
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
	 * write sends a write, and returns the body of the response, or undefined if a precondition has failed. If the user
	 * retries after an unknown outcome, the write is applied at most once: each attempt names the server that knows its
	 * idempotency key, and other servers reject it.
	 * @param {string} method
	 * @param {string} rest
	 * @param {string} [body] The server parses plain text according to the collection's type.
	 * @param {Record<string, string>} [headers]
	 */
	async write(method, rest, body, headers) {
		const what = JSON.stringify([method, rest, body, headers]);
		if (this.attempt?.what !== what) {
			this.attempt = { what, key: Array.from(crypto.getRandomValues(new Uint32Array(4))).join("-"), server: this.server, uncertain: false };
		}
		const attempt = this.attempt;
		const send = () => this.send(method, rest, body, {
			"Content-Type": "text/plain",
			"Mosaik-Values": "json", // Otherwise the first write of plain text would restrict a collection to strings.
			"Idempotency-Key": attempt.key, ...(attempt.server && { "Mosaik-Server": attempt.server }), ...headers,
		});
		let response = await send();
		const misdirected = response?.status === 409 && attempt.server && response.server && response.server !== attempt.server;
		if (misdirected && !attempt.uncertain) { // after a restart, or behind a load balancer
			attempt.server = undefined;
			response = await send();
		}
		if (!response) {
			attempt.uncertain = true;
			attempt.server ??= "unknown"; // Every server rejects this ID.
			throw new Error("The server does not respond. It is safe to retry: the write is applied at most once.");
		}
		const rejected = response.value?.effect === "none";
		const isTemporary = response.status === 429 || response.status >= 500;
		if (isTemporary && (attempt.uncertain || !rejected)) { // This attempt or an earlier one may still be applied.
			attempt.uncertain = true;
			attempt.server ??= response.server ?? "unknown";
		} else {
			this.attempt = undefined;
		}
		if (response.ok) {
			return response.value;
		}
		if (response.status === 412 && !attempt.uncertain) {
			return undefined;
		}
		throw new Error(`${messageOf(response)} ${rejected && !attempt.uncertain ? "The write was not applied." : "The write may have been applied; check before you retry."}`);
	}
}
