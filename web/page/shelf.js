// Reads and writes one collection through the HTTP interface. When the collection changes, what is shown is read again, at
// most once a second.

const paths = { map: "maps", set: "sets", vec: "lists", cell: "cells", once: "onces", queue: "queues", lock: "locks" };
const pageSize = 100;
const changesKept = 20;
const readEvery = 1000;
const retryAfter = 5000;

// text shows a key or a value: text as it is, and all else as JSON.
export function text(value) {
	return typeof value === "string" ? value : value === undefined ? "" : JSON.stringify(value);
}

// parse reads JSON. Whole numbers that JavaScript would round stay as they are written: it would change them otherwise when
// the user changes something else.
function parse(json) {
	return JSON.parse(json, (_, value, context) =>
		(typeof value === "number" && Number.isInteger(value) && !Number.isSafeInteger(value) && context?.source ? JSON.rawJSON(context.source) : value));
}

export class Shelf {
	constructor(kind, name, refresh) {
		Object.assign(this, { kind, name, refresh });
		this.path = `api/${paths[kind]}/${encodeURIComponent(name)}`;
		this.single = ["cell", "once", "lock"].includes(kind);
		this.keyed = ["map", "set"].includes(kind);
		this.named = !this.single;
		this.valued = kind !== "set" && kind !== "lock";
		this.edits = false;
		this.rows = [];
		this.fresh = new Set(); // rows that have just changed
		this.long = new Set(); // rows that are shown in full
		this.before = []; // where the pages before this one begin
		this.after = "";
		this.prefix = "";
		this.state = ""; // of the jobs that are shown; empty: all
		this.changes = [];
		this.told = 0;
		this.read();
		this.ask();
		this.follow();
		this.seen = () => {
			if (document.hidden) {
				this.source?.close(); // other tabs may need the connection
			} else {
				this.follow();
				this.read();
			}
		};
		addEventListener("visibilitychange", this.seen);
	}

	close() {
		this.closed = true;
		this.source?.close();
		removeEventListener("visibilitychange", this.seen);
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
		source.onmessage = (event) => this.note(parse(event.data));
		source.onerror = () => {
			if (source.readyState === EventSource.CLOSED) { // the answer was an error: browsers try again only without one
				clearTimeout(this.retry);
				this.retry = setTimeout(() => this.follow(), retryAfter);
			}
		};
	}

	// note takes in a change.
	note(c) {
		if (c.kind === "reset" || c.kind === "ready") {
			this.resetting = c.kind === "reset"; // all elements follow, which are no changes
			this.later();
		}
		if (this.resetting || ["ready", "online", "offline"].includes(c.kind)) {
			return;
		}
		this.told++;
		const where = c.key ?? c.at;
		const what = c.new ?? (c.kind === "gap" ? c.why : undefined);
		this.changes.unshift({ n: this.told, at: new Date().toISOString(), kind: c.kind, text: [where, what].filter((x) => x !== undefined).map(text).join(" = ").slice(0, 200) });
		this.changes.length = Math.min(this.changes.length, changesKept);
		this.later();
	}

	later(pause = readEvery) {
		this.timer ??= setTimeout(() => {
			this.timer = undefined;
			this.read();
		}, pause);
	}

	// ask finds out whether this page may write.
	async ask() {
		try {
			const answer = await fetch(this.path + (this.keyed ? "?key=a" : ""), { method: "OPTIONS" });
			this.edits = /PUT|POST/.test(answer.headers.get("Allow") ?? "");
		} catch {
			this.edits = false;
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
		const own = this.reads;
		const answer = await this.send("GET", this.single ? "" : `?${query}`);
		if (this.closed || own !== this.reads) { // a later one may be for another page
			return;
		}
		if (!answer) {
			this.later(retryAfter);
			return;
		}
		const old = new Map(this.rows.map((row) => [row.id, JSON.stringify(row)]));
		this.rows = this.single ? (answer.missing ? [] : [{ id: "value", value: answer.value }]) : this.rowsOf(answer.value);
		this.fresh = new Set(this.loaded ? this.rows.filter((row) => old.get(row.id) !== JSON.stringify(row)).map((row) => row.id) : []);
		if (this.kind === "vec" && this.fresh.has(this.chosen?.id)) { // others may have moved what was meant
			this.moved();
		}
		this.next = this.single ? undefined : answer.value.next;
		this.loaded = true;
		this.refresh();
	}

	rowsOf(answer) {
		const first = this.after === "" ? 0 : Number(this.after) + 1; // of a list
		if (answer.entries) {
			return answer.entries.map((entry) => ({ ...entry, id: text(entry.key) }));
		}
		return answer.elements.map((element, i) => (this.kind === "set" ? { id: text(element), key: element } : { id: String(first + i), key: first + i, value: element }));
	}

	// send returns the answer, or nothing if it is an error, which is shown then: that of a read until one succeeds, and that of a
	// write until the user does something else.
	async send(method, rest, value, headers = {}) {
		const body = value === undefined ? {} : { body: value };
		const place = method === "GET" ? "error" : "notice";
		try {
			if (await this.misrouted()) {
				this[place] = "A proxy decodes paths, so this page cannot address a collection with this name.";
				this.refresh();
				return undefined;
			}
			const answer = await fetch(this.path + rest, { method, ...body, headers: { "Content-Type": "text/plain", ...headers } }); // read as the type that the collection has
			const server = answer.headers.get("Mosaik-Server");
			this.server = server ?? this.server;
			const result = answer.status === 204 ? undefined : parse(await answer.text());
			if (answer.ok) {
				this[place] = undefined;
				return { value: result, etag: answer.headers.get("ETag") };
			}
			if (method === "GET" && answer.status === 404 && result?.field) { // the collection is there
				return { missing: true };
			}
			const uncertain = method !== "GET" && this.attempt?.uncertain; // an earlier attempt may have been applied
			if (answer.status === 409 && !uncertain && server && server !== (headers["Mosaik-Server"] ?? server)) {
				return { misdirected: true };
			}
			if (answer.status === 412 && !uncertain) {
				return { changed: true };
			}
			this[place] = result?.message ?? `The server answers with status ${answer.status}`;
			if (uncertain && [429, 503].includes(answer.status) && result?.effect === "none") {
				this.refresh();
				return { lost: true };
			}
			if (uncertain || (result?.effect === "unknown" && method !== "GET")) {
				this[place] += ". It may have been done all the same: look before you repeat it";
			}
		} catch {
			this[place] = method === "GET" ? "The server does not answer." : "The server does not answer. Try again: it is done at most once.";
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
		if (this.name.includes("/") && !this.keepsPaths) { // this path does not exist, unless a proxy decodes it
			const { status } = await fetch("api/maps%2Fprobe?limit=0");
			this.keepsPaths = status === 404;
			if (status !== 400 && status !== 404) {
				throw new Error(`status ${status}`);
			}
			return status === 400;
		}
		return false;
	}

	look(choice) {
		Object.assign(this, { after: "", before: [], ...choice });
		this.later(200);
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

	drop() {
		this.chosen = undefined;
		this.refresh();
	}

	moved() {
		this.chosen = undefined;
		this.notice = "The element has changed, or was removed. Check its value, and try again.";
		this.refresh();
	}

	// choose begins to change a row. The value is read again, so that a write replaces only what the user has seen: elements of
	// lists move.
	async choose(row, does) {
		this.notice = undefined;
		const now = this.kind === "set" ? {} : await this.send("GET", this.at(row));
		if (!now) {
			return;
		}
		if (now.missing || (this.kind === "vec" && JSON.stringify(now.value) !== JSON.stringify(row.value))) {
			this.moved();
			this.later(0);
			return;
		}
		this.chosen = { id: row.id, does, etag: this.kind === "vec" || does === "edit" ? now.etag : undefined, draft: text(now.value) };
		this.refresh();
	}

	// write returns whether it was done. One that is repeated because there was no response is done at most once: each attempt
	// names the server that knows its idempotency key, and other servers refuse it.
	async write(method, rest, value, etag) {
		const what = JSON.stringify([method, rest, value, etag]);
		if (this.attempt?.what !== what) {
			this.attempt = { what, key: Array.from(crypto.getRandomValues(new Uint32Array(4))).join("-"), server: this.server };
		}
		const attempt = this.attempt;
		const send = () => this.send(method, rest, value, {
			"Idempotency-Key": attempt.key, ...(attempt.server && { "Mosaik-Server": attempt.server }), ...(etag && { "If-Match": etag }),
		});
		let answer = await send();
		if (answer?.misdirected) { // after a restart, or behind a load balancer
			attempt.server = undefined;
			answer = await send();
		}
		if (answer?.lost) {
			attempt.uncertain = true;
			attempt.server ??= "unknown"; // every server refuses this name
			return false;
		}
		this.attempt = undefined;
		if (answer?.changed && this.kind === "vec") {
			this.moved();
			this.later(0);
			return false;
		}
		if (answer?.changed) {
			this.chosen.etag = undefined;
			this.notice = "The value was changed elsewhere since you began. Save again to replace that.";
			this.refresh();
			return false;
		}
		if (answer) {
			this.chosen = undefined;
			await this.read();
		}
		return Boolean(answer);
	}

	add(key, value) {
		if (this.keyed) {
			return this.write("PUT", this.at({ key }), value);
		}
		return this.write(this.single ? "PUT" : "POST", "", value);
	}

	put(row, value) {
		return this.write("PUT", this.at(row), value, this.chosen.etag);
	}

	remove(row) {
		return this.write("DELETE", this.at(row), undefined, this.chosen.etag);
	}

	// again makes a job ready that was set aside or has a delay.
	again(row) {
		return this.write("POST", `/retry${this.at(row)}`);
	}
}
