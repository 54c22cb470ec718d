// Reads and writes one collection through the HTTP API. When the collection changes, the displayed page is reloaded, at
// most once per second.

import { ApiClient, Conflict, Pager, literal, parse, query, retryDelay, text } from "./api-client.js";

/**
 * @typedef {{id: string, key?: unknown, value?: any}} Row
 * @typedef {object} Edit the state of the editor
 * @property {Row} row
 * @property {number} index of the row on its page
 * @property {string} draft
 * @property {boolean} isJSON false if the draft is the content of a string
 * @property {string} original the JSON of the first draft
 * @property {string} etag of the value that the user has started from
 * @property {Error} [error] why the draft was not saved
 */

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
 * isChanged reports whether an editor has text that is not saved.
 * @param {Edit | undefined} edit
 */
export function isChanged(edit) {
	return Boolean(edit) && encode(edit.draft, edit.isJSON) !== edit.original;
}

export class CollectionClient extends ApiClient {
	constructor(kind, name, refresh) {
		super(kind, name, refresh);
		this.single = ["cell", "once", "lock"].includes(kind);
		this.keyed = ["map", "set"].includes(kind);
		this.named = !this.single;
		this.valued = kind !== "set" && kind !== "lock";
		/** @type {Row[]} */
		this.rows = [];
		this.fresh = new Set(); // IDs of the rows that have just changed
		this.expanded = new Set(); // IDs of the rows that are shown in full
		this.pager = new Pager();
		this.prefix = "";
		this.changes = [];
		this.changeCount = 0;
		this.read();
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
		}
		this.scheduleRead();
		if (this.resetting || ["ready", "online", "offline"].includes(c.kind)) {
			return;
		}
		this.changeCount++;
		const where = c.key ?? c.at;
		const what = c.new ?? (c.kind === "gap" ? c.why : undefined);
		this.changes.unshift({ n: this.changeCount, at: new Date().toISOString(), kind: c.kind, text: [text(where), literal(what)].filter(Boolean).join(" = ").slice(0, 200) });
		this.changes.length = Math.min(this.changes.length, maxChanges);
	}

	async loadAccess() {
		this.writable = await this.allows(this.kind === "vec" ? "POST" : "PUT", this.keyed ? "?key=a" : "");
	}

	/** @returns {Promise<Row[]>} */
	async load() {
		if (this.single) {
			const response = await this.lookUp("", this.getShown);
			return response ? [{ id: "value", value: response.value }] : [];
		}
		const page = await this.pager.read(async (after) => {
			const { entries, elements, next } = (await this.getShown(query({ limit: pageSize, after, prefix: this.prefix }))).value;
			const first = after === "" ? 0 : Number(after) + 1; // position of a list's first row
			const rows = entries ?? elements.map((element, i) => (this.kind === "set" ? { key: element } : { key: first + i, value: element }));
			return { rows: rows.map((row) => ({ ...row, id: text(row.key) })), next };
		});
		return page.rows;
	}

	/** @param {Row[]} rows */
	accept(rows) {
		const old = new Map(this.rows.map((row) => [row.id, JSON.stringify(row)]));
		this.rows = rows;
		this.fresh = new Set(this.loaded ? rows.filter((row) => old.get(row.id) !== JSON.stringify(row)).map((row) => row.id) : []);
	}

	/** @returns {Edit | undefined} */
	get edit() {
		return this.drafts.edit;
	}

	get isDirty() {
		return isChanged(this.edit);
	}

	// shownRows includes the row of the editor even if it has left the page, so that the draft stays.
	get shownRows() {
		const { edit, rows } = this;
		return !edit || rows.some((row) => row.id === edit.row.id) ? rows : rows.toSpliced(edit.index, 0, edit.row);
	}

	setPrefix(prefix) {
		this.prefix = prefix;
		this.pager = new Pager();
		this.scheduleRead(200);
	}

	at(row) {
		return this.single ? "" : this.kind === "vec" ? `/${row.key}` : `?${new URLSearchParams({ key: text(row.key) })}`;
	}

	/**
	 * startEdit opens the editor. It reads the value again, because a listing has no ETags.
	 * @param {Row} row
	 */
	async startEdit(row) {
		const now = await this.lookUp(this.at(row));
		const hasMoved = this.kind === "vec" && now && !isSame(now.value, row.value); // Another element may have taken the position.
		if (!now || hasMoved) {
			throw new Conflict("The element has changed, or was deleted.", now && [["Before", row.value], ["Now", now.value]]);
		}
		// A text area converts carriage returns, so a string that has any is edited as JSON.
		const isJSON = typeof now.value !== "string" || now.value.includes("\r");
		const draft = isJSON ? now.json : now.value;
		this.drafts.edit = { row, index: this.rows.findIndex(({ id }) => id === row.id), etag: now.etag, draft, isJSON, original: encode(draft, isJSON) };
	}

	closeEditor() {
		this.drafts.edit = undefined;
		this.refresh();
	}

	/**
	 * save writes the editor's draft. An unchanged value is not written, because JSON cannot represent every value exactly.
	 * @param {Record<string, string>} [condition] is the now of an earlier conflict, to replace the value that it has shown
	 */
	async save(condition) {
		const { row, etag, draft, isJSON } = this.edit;
		if (!this.isDirty && !condition && !this.attempt?.uncertain) {
			return undefined;
		}
		// Even an overwrite is conditional, which also keeps the expiry.
		if (await this.write("PUT", this.at(row), encode(draft, isJSON), { "Content-Type": "application/json", ...(condition ?? { "If-Match": etag }) })) {
			return "Saved the value.";
		}
		const now = await this.lookUp(this.at(row));
		if (this.kind === "vec") { // An overwrite could replace another element that has taken the position.
			throw new Conflict("The element was changed, moved or deleted elsewhere. Your draft is not saved.", now && [["Now at this position", now.value]]);
		}
		if (!now) {
			throw new Conflict("The value was deleted elsewhere. Your draft is not saved.", undefined, { "If-None-Match": "*" });
		}
		throw new Conflict("The value was changed elsewhere. Your draft is not saved.", [["Now", now.value]], { "If-Match": now.etag });
	}

	/**
	 * add never replaces a value.
	 * @param {string} key
	 * @param {string} value
	 */
	async add(key, value) {
		const at = this.at({ key });
		if (this.kind === "vec") {
			await this.write("POST", "", value);
		} else if (this.kind === "set") {
			if (await this.lookUp(at)) { // Adding the element again would remove its expiry.
				throw new Conflict(`The element “${key}” already exists.`);
			}
			await this.write("PUT", at);
		} else if (!await this.write("PUT", at, value, { "If-None-Match": "*" })) {
			const now = await this.lookUp(at);
			throw new Conflict(this.single ? "A value was set elsewhere, and has not been replaced." : `The key “${key}” already exists. Use Edit to change its value.`, now && [["Now", now.value]]);
		}
		return this.single ? "Set the value." : this.keyed ? `Added “${key}”.` : "Added the element to the end of the list.";
	}

	/**
	 * remove deletes a row if it still has the value that the user has seen.
	 * @param {Row} row
	 */
	async remove(row) {
		const at = this.at(row);
		const check = async () => {
			const now = await this.lookUp(at);
			if (!now) {
				throw new Conflict("The element no longer exists.");
			}
			if (this.valued && !isSame(now.value, row.value)) {
				const changed = this.kind === "vec" ? undefined : { ...row, value: now.value }; // In a list, it may be a neighbor.
				throw new Conflict("The value has changed, so nothing was deleted.", [["Before", row.value], ["Now", now.value]], changed);
			}
			return this.valued ? { "If-Match": now.etag } : {};
		};
		if (!await this.write("DELETE", at, undefined, await check())) {
			await check();
			throw new Error("The value was being changed, so nothing was deleted. Try again.");
		}
		return this.keyed ? `Deleted “${row.id}”.` : "Deleted the value.";
	}
}

/**
 * @param {unknown} a
 * @param {unknown} b
 */
function isSame(a, b) {
	return JSON.stringify(a) === JSON.stringify(b);
}
