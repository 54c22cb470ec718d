// Reads the items, the consumers and the dead letters of one log, and moves its consumers.
//
// The client polls one page of items instead of subscribing to the tail, so a busy log cannot overload the browser.

import { ApiClient, Pager, query } from "./api-client.js";
import { count } from "./format.js";

/**
 * @typedef {{offset: number, time?: string, value?: unknown, error?: string, trace?: {traceparent?: string}}} Item
 * @typedef {Item & {attempts: number, worker: string, last_error: string, traceback?: string, failed_at: string}} DeadLetter
 * @typedef {{kind: "cursors" | "workers", name: string, offset: number, lag: number, lag_ms: number,
 *     retention_used: number, lost: number, reader?: string, taken?: number, failed?: number, note?: string}} Consumer
 * @typedef {{oldest: number, next: number, bytes: number, oldest_time?: string, keep_bytes: number, keep_for_ms: number,
 *     keep_unread?: boolean, max_bytes?: number, cursors: object[], workers: object[]}} Info
 */

const pageSize = 25;

export class LogClient extends ApiClient {
	/**
	 * The page has the items from offset on or, if backward is set, the items before it. Infinity follows the end of the log.
	 * @type {{offset: number, backward: boolean}}
	 */
	view = { offset: Infinity, backward: true };
	newestFirst = true; // the order on the page
	/** @type {Item[]} in ascending order */
	items = [];
	/** @type {Consumer[]} */
	consumers = [];
	/** @type {{group: string, pager: Pager, items?: DeadLetter[], opened?: string} | undefined} the open list */
	deadLetters;

	/**
	 * @param {string} kind
	 * @param {string} name
	 * @param {() => void} refresh
	 */
	constructor(kind, name, refresh) {
		super(kind, name, refresh);
		this.read();
		this.allows("POST", "/cursors/a/seek").then((allowed) => {
			this.writable = allowed;
		});
	}

	get following() {
		return this.view.offset === Infinity;
	}

	async load() {
		const { view, deadLetters } = this;
		/** @type {Info | undefined} */
		const info = (await this.send("GET", ""))?.value;
		if (!info) {
			return undefined;
		}
		this.info = info; // It remains readable without a quorum, unlike the items.
		this.consumers = ["cursors", "workers"].flatMap((kind) => info[kind].map((c) => ({ ...c, kind })));
		const from = Math.max(info.oldest, view.backward ? Math.min(view.offset, info.next) - pageSize : view.offset);
		const to = Math.min(info.next, view.backward ? view.offset : from + pageSize);
		const range = `${from} ${to}`;
		const items = range === this.range ? this.items : await this.readItems(from, to, view.backward);
		if (!items || !info.workers.some((w) => w.name === deadLetters?.group)) {
			return items && { range, items };
		}
		const failed = await this.send("GET", failedPath(deadLetters.group) + query({ limit: pageSize, after: deadLetters.pager.after }));
		return failed && { range, items, failed: failed.value };
	}

	accept({ range, items, failed }) {
		Object.assign(this, { range, items });
		if (!failed) {
			this.deadLetters = undefined;
		} else if (this.deadLetters) {
			this.deadLetters.items = failed.items;
			this.deadLetters.pager.next = failed.next;
		}
		this.poll();
	}

	/**
	 * readItems returns the retained items from an offset up to another. If they do not fit into one response, it returns
	 * the first ones or, if last is set, the last ones.
	 * @param {number} from
	 * @param {number} to
	 * @param {boolean} last
	 * @returns {Promise<Item[] | undefined>}
	 */
	async readItems(from, to, last) {
		/** @type {Item[]} the previous response, if it ends at from */
		let before = [];
		while (from < to) {
			const response = await this.send("GET", `/items${query({ from, to })}`);
			if (response?.trimmed) {
				from = Math.max(from + 1, response.trimmed.oldest);
				before = [];
			} else if (last && response?.value.more) {
				const { items } = response.value;
				const end = items.at(-1).offset + 1;
				from = Math.max(end, to - items.length);
				before = from === end ? items : [];
			} else {
				return response && [...before, ...response.value.items];
			}
		}
		return [];
	}

	/**
	 * show displays the items from an offset on or, if backward is set, before it.
	 * @param {number} offset
	 * @param {boolean} backward
	 */
	show(offset, backward) {
		this.view = { offset, backward };
		this.range = this.opened = undefined;
		return this.read();
	}

	/**
	 * goTo displays the items from a position on.
	 * @param {string} position in the syntax of the HTTP API
	 */
	async goTo(position) {
		let offset = Number(position);
		if (Number.isNaN(offset)) {
			const response = await this.send("GET", `/items${query({ from: position, limit: 1 })}`);
			if (!response) {
				return;
			}
			// The view reports removed items if it starts before the oldest one.
			offset = response.trimmed ? response.trimmed.oldest - 1 : response.value.items[0]?.offset ?? parseInt(response.value.next);
		}
		this.newestFirst = false;
		await this.show(offset, false);
	}

	// start is the offset of the first item of the page, or where the page would be if it is empty.
	get start() {
		return this.items[0]?.offset ?? Math.min(Math.max(this.view.offset, this.info.oldest), this.info.next);
	}

	// end is the offset after the page.
	get end() {
		return this.items.length > 0 ? this.items.at(-1).offset + 1 : this.start;
	}

	follow() {
		this.newestFirst = true;
		this.show(Infinity, true);
	}

	stopFollowing() {
		if (this.following && this.loaded) {
			this.view = { offset: this.end, backward: true };
			this.read();
		}
	}

	/** @param {string | undefined} offset of the item whose details are shown */
	open(offset) {
		this.stopFollowing();
		this.opened = offset;
		this.refresh();
	}

	/** @param {string | undefined} group */
	showDeadLetters(group) {
		this.deadLetters = group === undefined ? undefined : { group, pager: new Pager() };
		this.refresh();
		this.read();
	}

	/**
	 * @param {Consumer} consumer
	 * @param {string} to a position in the syntax of the HTTP API
	 */
	move({ kind, name }, to) {
		return this.act("POST", `/${kind}/${encodeURIComponent(name)}/seek${query({ to })}`, () => `Moved “${name}”.`);
	}

	/**
	 * @param {string} group
	 * @param {number} [offset] By default, all dead letters are retried.
	 */
	retry(group, offset) {
		return this.act("POST", `${failedPath(group)}/retry${query({ offset })}`, (o) => `Retried ${count(o.value, "dead letter")}.`);
	}

	/** @param {string} group */
	purge(group) {
		return this.act("POST", `${failedPath(group)}/purge`, (o) => `Purged ${count(o.value, "dead letter")}.`);
	}
}

/** @param {string} group */
function failedPath(group) {
	return `/workers/${encodeURIComponent(group)}/jobs/failed`;
}
