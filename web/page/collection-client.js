// Reads and writes one collection through the HTTP API. When the collection changes, the displayed page is reloaded, at
// most once per second.

import { ApiClient, Pager, parse, query, retryDelay, text } from "./api-client.js";

const pageSize = 100;
const maxChanges = 20;

/**
 * encode returns the JSON of the editor's text.
 * @param {string} draft
 * @param {boolean} isJSON false if the text is the content of a string
 */
function encode(draft, isJSON) {
	return isJSON ? draft : JSON.stringify(draft);
}

/**
 * ifMatch returns the precondition header for an ETag, if there is one.
 * @param {string} [etag]
 */
function ifMatch(etag) {
	return etag ? { "If-Match": etag } : {};
}

export class CollectionClient extends ApiClient {
	constructor(kind, name, refresh) {
		super(kind, name, refresh);
		this.single = ["cell", "once", "lock"].includes(kind);
		this.keyed = ["map", "set"].includes(kind);
		this.named = !this.single;
		this.valued = kind !== "set" && kind !== "lock";
		this.writable = false;
		this.rows = [];
		this.fresh = new Set(); // IDs of the rows that have just changed
		this.expanded = new Set(); // IDs of the rows that are shown in full
		this.pager = new Pager();
		this.prefix = "";
		this.changes = [];
		this.changeCount = 0;
		this.read();
		this.checkWritable();
		this.follow();
	}

	onVisibilityChange() {
		super.onVisibilityChange();
		this.source?.close(); // Other tabs may need the connection while this one is hidden.
		this.follow();
	}

	close() {
		super.close();
		this.source?.close();
		clearTimeout(this.retry);
	}

	follow() {
		if (document.hidden || this.closed) {
			return;
		}
		this.source?.close();
		const source = new EventSource(`api/follow${query({ of: this.resource, changes: "true" })}`);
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

	async checkWritable() {
		this.writable = await this.allows(this.kind === "vec" ? "POST" : "PUT", this.keyed ? "?key=a" : "");
	}

	load() {
		return this.send("GET", this.single ? "" : query({ limit: pageSize, after: this.pager.after, prefix: this.prefix }));
	}

	accept(response) {
		const old = new Map(this.rows.map((row) => [row.id, JSON.stringify(row)]));
		this.rows = this.single ? (response.missing ? [] : [{ id: "value", value: response.value }]) : this.rowsOf(response.value);
		this.fresh = new Set(this.loaded ? this.rows.filter((row) => old.get(row.id) !== JSON.stringify(row)).map((row) => row.id) : []);
		// Another element may have moved into the selected position.
		if (this.kind === "vec" && this.fresh.has(this.selected?.id)) {
			this.moved();
		}
		this.pager.next = this.single ? undefined : response.value.next;
	}

	rowsOf(response) {
		const first = this.pager.after === "" ? 0 : Number(this.pager.after) + 1; // position of a list's first row
		if (response.entries) {
			return response.entries.map((entry) => ({ ...entry, id: text(entry.key) }));
		}
		return response.elements.map((element, i) => (this.kind === "set" ? { id: text(element), key: element } : { id: String(first + i), key: first + i, value: element }));
	}

	setPrefix(prefix) {
		this.prefix = prefix;
		this.pager = new Pager();
		this.scheduleRead(200);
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
		// A text area converts carriage returns, so a string that has any is edited as JSON.
		const isJSON = typeof now.value !== "string" || now.value.includes("\r");
		const draft = isJSON ? now.json : now.value;
		this.selected = { id: row.id, action, etag: this.kind === "vec" || action === "edit" ? now.etag : undefined, draft, isJSON, original: encode(draft, isJSON) };
		this.refresh();
	}

	/**
	 * write reports whether the write succeeded.
	 * @param {string} method
	 * @param {string} rest
	 * @param {{value?: string, headers?: Record<string, string>, onConflict?: () => unknown}} options onConflict is
	 *     required if the headers have a precondition, and is called if it fails
	 */
	async write(method, rest, { value, headers, onConflict }) {
		const response = await this.sendOnce(method, rest, value, headers);
		if (response?.changed) {
			await onConflict();
			this.refresh();
			this.scheduleRead(0);
			return false;
		}
		if (response) {
			this.selected = undefined;
			await this.read();
		}
		return Boolean(response);
	}

	// add never replaces a value.
	add(key, value) {
		if (this.kind === "vec") {
			return this.write("POST", "", { value });
		}
		if (this.kind === "set") {
			return this.addElement(key);
		}
		const onConflict = () => {
			this.notice = this.single ? "A value was set elsewhere, and has not been replaced." : `The key “${key}” already exists. Use Edit to change its value.`;
		};
		return this.write("PUT", this.at({ key }), { value, headers: { "If-None-Match": "*" }, onConflict });
	}

	// addElement does not add an element of a set again, which would remove its expiry.
	async addElement(key) {
		const now = await this.send("GET", this.at({ key }), { errorField: "notice" });
		if (now?.missing) {
			return this.write("PUT", this.at({ key }), {});
		}
		if (now) {
			this.notice = `The element “${key}” already exists.`;
			this.refresh();
		}
		return false;
	}

	// put saves the editor's text. An unchanged value is not written, because JSON cannot represent every value exactly.
	async put(row, draft) {
		const selected = this.selected;
		const value = encode(draft, selected.isJSON);
		if (value === selected.original && !this.attempt?.uncertain) {
			this.notice = undefined;
			this.deselect();
			return true;
		}
		const onConflict = () => (this.kind === "vec" ? this.moved() : this.offerOverwrite(row, selected));
		return this.write("PUT", this.at(row), { value, headers: { "Content-Type": "application/json", ...ifMatch(selected.etag) }, onConflict });
	}

	// offerOverwrite lets the next save replace the current value. That write is conditional too, which keeps the expiry.
	async offerOverwrite(row, selected) {
		const now = await this.send("GET", this.at(row), { errorField: "notice" });
		if (now) {
			Object.assign(selected, { etag: now.etag, original: undefined });
			this.notice = "The value was changed elsewhere since you started editing. Save again to overwrite it.";
		}
	}

	remove(row) {
		return this.write("DELETE", this.at(row), { headers: ifMatch(this.selected.etag), onConflict: () => this.moved() });
	}
}
