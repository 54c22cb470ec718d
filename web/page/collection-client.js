// Reads and writes one collection through the HTTP API. When the collection changes, the displayed page is reloaded, at
// most once per second.

const paths = { map: "maps", set: "sets", vec: "lists", cell: "cells", once: "onces", queue: "queues", lock: "locks" };
const pageSize = 100;
const maxChanges = 20;
const reloadInterval = 1000;
const retryDelay = 5000;

// isReadable reports whether a CollectionClient can read a kind of collection.
export function isReadable(kind) {
	return Object.hasOwn(paths, kind);
}

// text formats a key or a value: a string without quotes, and anything else as JSON.
export function text(value) {
	return typeof value === "string" ? value : value === undefined ? "" : JSON.stringify(value);
}

// parse parses JSON and keeps the source text of integers that JavaScript would round. Otherwise, editing one field of
// a value would corrupt the others.
function parse(json) {
	return JSON.parse(json, (_, value, context) =>
		(typeof value === "number" && Number.isInteger(value) && !Number.isSafeInteger(value) && context?.source ? JSON.rawJSON(context.source) : value));
}

export class CollectionClient {
	constructor(kind, name, refresh) {
		Object.assign(this, { kind, name, refresh });
		this.path = `api/${paths[kind]}/${encodeURIComponent(name)}`;
		this.single = ["cell", "once", "lock"].includes(kind);
		this.keyed = ["map", "set"].includes(kind);
		this.named = !this.single;
		this.valued = kind !== "set" && kind !== "lock";
		this.writable = false;
		this.rows = [];
		this.fresh = new Set(); // IDs of the rows that have just changed
		this.expanded = new Set(); // IDs of the rows that are shown in full
		this.before = []; // cursors of the previous pages
		this.after = "";
		this.prefix = "";
		this.state = ""; // job state filter; empty for all jobs
		this.changes = [];
		this.changeCount = 0;
		this.read();
		this.checkWritable();
		this.follow();
		this.onVisibilityChange = () => {
			if (document.hidden) {
				this.source?.close(); // Other tabs may need the connection.
			} else {
				this.follow();
				this.read();
			}
		};
		addEventListener("visibilitychange", this.onVisibilityChange);
	}

	close() {
		this.closed = true;
		this.source?.close();
		removeEventListener("visibilitychange", this.onVisibilityChange);
		clearTimeout(this.timer);
		clearTimeout(this.retry);
	}

	follow() {
		if (document.hidden || this.closed) {
			return;
		}
		this.source?.close();
		const of = `${paths[this.kind]}/${encodeURIComponent(this.name)}`;
		const source = new EventSource(`api/follow?${new URLSearchParams({ of, changes: "true" })}`);
		this.source = source;
		source.onmessage = (event) => this.onEvent(parse(event.data));
		source.onerror = () => {
			if (source.readyState === EventSource.CLOSED) { // Browsers do not reconnect after an error status.
				clearTimeout(this.retry);
				this.retry = setTimeout(() => this.follow(), retryDelay);
			}
		};
	}

	// onEvent records a change and schedules a reload.
	onEvent(c) {
		if (c.kind === "reset" || c.kind === "ready") {
			this.resetting = c.kind === "reset"; // The elements that follow a reset are not changes.
			this.scheduleRead();
		}
		if (this.resetting || ["ready", "online", "offline"].includes(c.kind)) {
			return;
		}
		this.changeCount++;
		const where = c.key ?? c.at;
		const what = c.new ?? (c.kind === "gap" ? c.why : undefined);
		this.changes.unshift({ n: this.changeCount, at: new Date().toISOString(), kind: c.kind, text: [where, what].filter((x) => x !== undefined).map(text).join(" = ").slice(0, 200) });
		this.changes.length = Math.min(this.changes.length, maxChanges);
		this.scheduleRead();
	}

	scheduleRead(delay = reloadInterval) {
		this.timer ??= setTimeout(() => {
			this.timer = undefined;
			this.read();
		}, delay);
	}

	// checkWritable asks the server whether this page may write.
	async checkWritable() {
		try {
			const response = await fetch(this.path + (this.keyed ? "?key=a" : ""), { method: "OPTIONS" });
			this.writable = /PUT|POST/.test(response.headers.get("Allow") ?? "");
		} catch {
			this.writable = false;
		}
	}

	async read() {
		const query = new URLSearchParams({ limit: pageSize });
		for (const name of ["after", "prefix", "state"]) {
			if (this[name]) {
				query.set(name, this[name]);
			}
		}
		this.reads = (this.reads ?? 0) + 1;
		const sequence = this.reads;
		const response = await this.send("GET", this.single ? "" : `?${query}`);
		if (this.closed || sequence !== this.reads) { // A later read has superseded this one.
			return;
		}
		if (!response) {
			this.scheduleRead(retryDelay);
			return;
		}
		const old = new Map(this.rows.map((row) => [row.id, JSON.stringify(row)]));
		this.rows = this.single ? (response.missing ? [] : [{ id: "value", value: response.value }]) : this.rowsOf(response.value);
		this.fresh = new Set(this.loaded ? this.rows.filter((row) => old.get(row.id) !== JSON.stringify(row)).map((row) => row.id) : []);
		// Another element may have moved into the selected position.
		if (this.kind === "vec" && this.fresh.has(this.selected?.id)) {
			this.moved();
		}
		this.next = this.single ? undefined : response.value.next;
		this.loaded = true;
		this.refresh();
	}

	rowsOf(response) {
		const first = this.after === "" ? 0 : Number(this.after) + 1; // position of a list's first row
		if (response.entries) {
			return response.entries.map((entry) => ({ ...entry, id: text(entry.key) }));
		}
		return response.elements.map((element, i) => (this.kind === "set" ? { id: text(element), key: element } : { id: String(first + i), key: first + i, value: element }));
	}

	// send sends a request and returns the result. On an error, it displays the message and returns undefined. A read
	// error stays until a read succeeds, and a write error until the user's next action.
	async send(method, rest, value, headers = {}) {
		const body = value === undefined ? {} : { body: value };
		const messageField = method === "GET" ? "error" : "notice";
		try {
			if (await this.misrouted()) {
				this[messageField] = "A proxy decodes paths, so this page cannot address a collection with this name.";
				this.refresh();
				return undefined;
			}
			// The server parses plain text according to the collection's type.
			const response = await fetch(this.path + rest, { method, ...body, headers: { "Content-Type": "text/plain", ...headers } });
			const server = response.headers.get("Mosaik-Server");
			this.server = server ?? this.server;
			const result = response.status === 204 ? undefined : parse(await response.text());
			if (response.ok) {
				this[messageField] = undefined;
				return { value: result, etag: response.headers.get("ETag") };
			}
			// The collection exists, but the element does not.
			if (method === "GET" && response.status === 404 && result?.field) {
				return { missing: true };
			}
			const uncertain = method !== "GET" && this.attempt?.uncertain; // An earlier attempt may have been applied.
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
			if (uncertain || (result?.effect === "unknown" && method !== "GET")) {
				this[messageField] += ". The write may have been applied; check before you retry";
			}
		} catch {
			this[messageField] = method === "GET" ? "The server does not respond." : "The server does not respond. It is safe to retry: the write is applied at most once.";
			this.refresh();
			return method === "GET" ? undefined : { lost: true };
		}
		this.refresh();
		return undefined;
	}

	/**
	 * misrouted reports whether a proxy would turn the name of this collection into another path.
	 * @returns {Promise<boolean>}
	 */
	async misrouted() {
		if (this.name.includes("/") && !this.keepsPaths) { // This path does not exist unless a proxy decodes it.
			const { status } = await fetch("api/maps%2Fprobe?limit=0");
			this.keepsPaths = status === 404;
			if (status !== 400 && status !== 404) {
				throw new Error(`status ${status}`);
			}
			return status === 400;
		}
		return false;
	}

	setFilter(choice) {
		Object.assign(this, { after: "", before: [], ...choice });
		this.scheduleRead(200);
	}

	forward() {
		this.before.push(this.after);
		this.after = this.next;
		this.read();
	}

	back() {
		this.after = this.before.pop();
		this.read();
	}

	at(row) {
		return this.single ? "" : this.kind === "vec" ? `/${row.key}` : `?${new URLSearchParams({ key: text(row.key) })}`;
	}

	deselect() {
		this.selected = undefined;
		this.refresh();
	}

	moved() {
		this.selected = undefined;
		this.notice = "The element has changed, or was removed. Check its value, and try again.";
		this.refresh();
	}

	// choose selects a row for editing or deletion. It reads the value again, so that the write affects only the value
	// that the user has seen, even if list elements have moved.
	async choose(row, action) {
		this.notice = undefined;
		const now = this.kind === "set" ? {} : await this.send("GET", this.at(row));
		if (!now) {
			return;
		}
		if (now.missing || (this.kind === "vec" && JSON.stringify(now.value) !== JSON.stringify(row.value))) {
			this.moved();
			this.scheduleRead(0);
			return;
		}
		this.selected = { id: row.id, action, etag: this.kind === "vec" || action === "edit" ? now.etag : undefined, draft: text(now.value) };
		this.refresh();
	}

	// write reports whether the write succeeded. If the user retries after a lost response, the write is applied at
	// most once: each attempt names the server that knows its idempotency key, and other servers reject it.
	async write(method, rest, value, etag) {
		const what = JSON.stringify([method, rest, value, etag]);
		if (this.attempt?.what !== what) {
			this.attempt = { what, key: Array.from(crypto.getRandomValues(new Uint32Array(4))).join("-"), server: this.server };
		}
		const attempt = this.attempt;
		const send = () => this.send(method, rest, value, {
			"Idempotency-Key": attempt.key, ...(attempt.server && { "Mosaik-Server": attempt.server }), ...(etag && { "If-Match": etag }),
		});
		let response = await send();
		if (response?.misdirected) { // after a restart, or behind a load balancer
			attempt.server = undefined;
			response = await send();
		}
		if (response?.lost) {
			attempt.uncertain = true;
			attempt.server ??= "unknown"; // Every server rejects this ID.
			return false;
		}
		this.attempt = undefined;
		if (response?.changed && this.kind === "vec") {
			this.moved();
			this.scheduleRead(0);
			return false;
		}
		if (response?.changed) {
			this.selected.etag = undefined;
			this.notice = "The value was changed elsewhere since you started editing. Save again to overwrite it.";
			this.refresh();
			return false;
		}
		if (response) {
			this.selected = undefined;
			await this.read();
		}
		return Boolean(response);
	}

	add(key, value) {
		if (this.keyed) {
			return this.write("PUT", this.at({ key }), value);
		}
		return this.write(this.single ? "PUT" : "POST", "", value);
	}

	put(row, value) {
		return this.write("PUT", this.at(row), value, this.selected.etag);
	}

	remove(row) {
		return this.write("DELETE", this.at(row), undefined, this.selected.etag);
	}

	// retryJob makes a failed or delayed job ready.
	retryJob(row) {
		return this.write("POST", `/retry${this.at(row)}`);
	}
}
