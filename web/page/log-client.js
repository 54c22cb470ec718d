// Reads the items, the consumers and the dead letters of one log, and moves its consumers.
//
// The client polls one page of items instead of subscribing to the tail, so a busy log cannot overload the browser.

import { ApiClient, Conflict, Pager, query } from "./api-client.js";
import { count } from "./format.js";

/**
 * @typedef {{offset: number, time?: string, value?: unknown, error?: string, trace?: {traceparent?: string}}} Item
 * @typedef {Item & {attempts: number, worker: string, last_error: string, traceback?: string, failed_at: string}} DeadLetter
 * @typedef {{kind: "cursors" | "workers", name: string, offset: number, lag: number, lag_ms: number,
 *     retention_used: number, lost: number, reader?: string, taken?: number, failed?: number, dropped?: number, note?: string}} Consumer
 * @typedef {{oldest: number, next: number, bytes: number, oldest_time?: string, keep_bytes: number, keep_for_ms: number,
 *     keep_unread?: boolean, max_bytes?: number, cursors: Consumer[], workers: Consumer[]}} Info
 * @typedef {{from: number, skipped: number, repeated: number, restarts: boolean, claims: number, dead_letters: number}} Effect
 * @typedef {{consumer: Consumer, to: number, effect?: Effect}} Move has an effect if the consumer is a worker group
 * @typedef {{group: string, total: number, version: string}} Batch all dead letters of a worker group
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
	/** @type {string | undefined} the offset of the item whose details are shown */
	opened;

	/**
	 * @param {string} kind
	 * @param {string} name
	 * @param {() => void} refresh
	 */
	constructor(kind, name, refresh) {
		super(kind, name, refresh);
		this.read();
	}

	async loadAccess() {
		this.writable = await this.allows("POST", "/cursors/a/seek");
	}

	get following() {
		return this.view.offset === Infinity;
	}

	async load() {
		const { view, deadLetters } = this;
		/** @type {Info} */
		const info = (await this.getShown("")).value;
		this.info = info; // It remains readable without a quorum, unlike the items.
		this.consumers = consumersOf(info);
		const from = Math.max(info.oldest, view.backward ? Math.min(view.offset, info.next) - pageSize : view.offset);
		const to = Math.min(info.next, view.backward ? view.offset : from + pageSize);
		const range = `${from} ${to}`;
		const items = range === this.range ? this.items : await this.readItems(from, to, view.backward);
		if (!info.workers.some((w) => w.name === deadLetters?.group)) {
			return { range, items };
		}
		const failed = await deadLetters.pager.read(async (after) => {
			const { value } = await this.get(failedPath(deadLetters.group) + query({ limit: pageSize, after }));
			return { rows: value.items, next: value.next };
		});
		return { range, items, failed: failed.rows };
	}

	/** @returns {Promise<Info>} */
	async readInfo() {
		return (await this.get("")).value;
	}

	accept({ range, items, failed }) {
		Object.assign(this, { range, items });
		if (!failed) {
			this.deadLetters = undefined;
		} else if (this.deadLetters) {
			this.deadLetters.items = failed;
		}
		this.poll();
	}

	/**
	 * readItems returns the retained items from an offset up to another. If they do not fit into one response, it returns
	 * the first ones or, if last is set, the last ones.
	 * @param {number} from
	 * @param {number} to
	 * @param {boolean} last
	 * @returns {Promise<Item[]>}
	 */
	async readItems(from, to, last) {
		/** @type {Item[]} the previous response, if it ends at from */
		let before = [];
		while (from < to) {
			const response = await this.get(`/items${query({ from, to })}`, isTrimmed);
			if (!response.ok) {
				from = Math.max(from + 1, response.value.oldest);
				before = [];
			} else if (last && response.value.more) {
				const { items } = response.value;
				const end = items.at(-1).offset + 1;
				from = Math.max(end, to - items.length);
				before = from === end ? items : [];
			} else {
				return [...before, ...response.value.items];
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
		try {
			const { offset, trimmed } = await this.resolve(position);
			this.newestFirst = false;
			await this.show(trimmed ? offset - 1 : offset, false); // The view reports removed items if it starts before the oldest one.
		} catch (error) {
			this.outcome = error;
			this.refresh();
		}
	}

	/**
	 * resolve returns the offset of a position. If the items at a time have been removed, it returns the oldest offset.
	 * @param {string} position in the syntax of the HTTP API
	 * @returns {Promise<{offset: number, trimmed?: boolean}>}
	 */
	async resolve(position) {
		if (!Number.isNaN(Number(position))) {
			return { offset: Number(position) };
		}
		const { ok, value } = await this.get(`/items${query({ from: position, limit: 1 })}`, isTrimmed);
		return ok ? { offset: value.items[0]?.offset ?? parseInt(value.next) } : { offset: value.oldest, trimmed: true };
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
	 * readConsumer returns the current state of a consumer and of the log.
	 * @param {{kind: string, name: string}} consumer
	 */
	async readConsumer({ kind, name }) {
		const info = await this.readInfo();
		const consumer = consumersOf(info).find((c) => c.kind === kind && c.name === name);
		if (!consumer) { // A move would create it again.
			throw new Conflict(`The consumer “${name}” no longer exists.`);
		}
		return { info, consumer };
	}

	/**
	 * planMove resolves a position, so that the user confirms an offset.
	 * @param {Consumer} c
	 * @param {string} position in the syntax of the HTTP API
	 * @returns {Promise<Move>}
	 */
	async planMove(c, position) {
		const { offset } = await this.resolve(position);
		const { info, consumer } = await this.readConsumer(c);
		if (offset < info.oldest || offset > info.next) {
			throw new Error(`Enter an offset from ${info.oldest} to ${info.next}.`);
		}
		return this.withEffect(consumer, offset);
	}

	/**
	 * withEffect asks the server for the effect of a move. The offset of a worker group does not tell it, because the
	 * group may have finished later items.
	 * @param {Consumer} consumer
	 * @param {number} to
	 * @returns {Promise<Move>}
	 */
	async withEffect(consumer, to) {
		return { consumer, to, effect: consumer.kind === "workers" ? (await this.get(seekPath(consumer, to))).value : undefined };
	}

	/**
	 * move moves a consumer unless the effect differs from what the user has confirmed. A running consumer may have advanced
	 * without passing the target, or it could never be moved.
	 * @param {Move} move
	 */
	async move({ consumer: seen, to, effect: confirmed }) {
		const { consumer: now } = await this.readConsumer(seen);
		const current = await this.withEffect(now, to);
		const mayBeRunning = now.kind === "workers" || Boolean(now.reader);
		const hasPassedTarget = seen.offset < to && now.offset > to;
		const hasAdvanced = mayBeRunning && now.offset > seen.offset && !hasPassedTarget;
		if ((now.offset !== seen.offset && !hasAdvanced) || (confirmed && isWorse(current.effect, confirmed))) {
			const describe = (c) => `offset ${c.offset}${c.kind === "workers" ? `, ${count(c.failed, "dead letter")}` : ""}`;
			throw new Conflict("The consumer has changed, so it was not moved.", [["Before", describe(seen)], ["Now", describe(now)]], current);
		}
		const effect = await this.write("POST", seekPath(now, to));
		return `Moved “${now.name}” from offset ${now.offset} to ${to}.${confirmed ? ` It skips ${count(effect.skipped, "item")} and repeats ${count(effect.repeated, "item")}.` : ""}`;
	}

	/**
	 * @param {string} group
	 * @param {number} offset
	 */
	async retry(group, offset) {
		if (!(await this.write("POST", `${failedPath(group)}/retry${query({ offset })}`)).ok) {
			throw new Conflict(`The item at offset ${offset} is no longer a dead letter.`);
		}
		return "Retried 1 dead letter.";
	}

	/**
	 * readBatch reads what an action on all dead letters applies to.
	 * @param {string} group
	 * @returns {Promise<Batch>}
	 */
	async readBatch(group) {
		const { items } = (await this.get(failedPath(group))).value;
		const { failed, dropped } = (await this.readConsumer({ kind: "workers", name: group })).consumer;
		return { group, total: failed, version: JSON.stringify([failed, dropped, items.map((item) => [item.offset, item.failed_at])]) };
	}

	/**
	 * applyToBatch retries or purges all dead letters if they are still those that the user has confirmed.
	 * @param {"retry" | "purge"} operation
	 * @param {Batch} batch
	 */
	async applyToBatch(operation, { group, total, version }) {
		const now = await this.readBatch(group);
		if (now.version !== version) {
			throw new Conflict("The dead letters have changed, so nothing was done. If they keep changing, stop the workers, or see “mosaik log --help”.",
				[["Before", count(total, "dead letter")], ["Now", count(now.total, "dead letter")]], now);
		}
		const { value } = await this.write("POST", `${failedPath(group)}/${operation}`);
		return `${operation === "retry" ? "Retried" : "Purged"} ${count(value, "dead letter")}.`;
	}
}

/**
 * @param {Info} info
 * @returns {Consumer[]}
 */
function consumersOf(info) {
	return ["cursors", "workers"].flatMap((kind) => info[kind].map((c) => ({ ...c, kind })));
}

/** @param {import("./api-client.js").Response} response */
function isTrimmed({ status, value }) {
	return status === 410 && value?.oldest;
}

/**
 * isWorse reports whether a move would repeat items or drop dead letters that the user has not accepted.
 * @param {Effect} now
 * @param {Effect} confirmed
 */
function isWorse(now, confirmed) {
	return (now.repeated > 0 && confirmed.repeated === 0) || now.dead_letters > confirmed.dead_letters;
}

/**
 * @param {Consumer} consumer
 * @param {number} to
 */
function seekPath({ kind, name }, to) {
	return `/${kind}/${encodeURIComponent(name)}/seek${query({ to })}`;
}

/** @param {string} group */
function failedPath(group) {
	return `/workers/${encodeURIComponent(group)}/jobs/failed`;
}
