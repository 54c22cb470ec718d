// The view of a log: its cursors and worker groups, their dead letters, and its items.

import { act, confirm, control } from "./action.js";
import { text } from "./api-client.js";
import { h } from "./dom.js";
import { count, exactTime, number, size, span } from "./format.js";
import { emptyState, facts, mark, panel, table } from "./parts.js";
import { checkPosition, parsePosition, parseTarget, positionHint } from "./position.js";
import { actionsColumn, button, expandableTable, inFull, pageButton, pages, preview, readState, timestamp } from "./rows.js";

/** @import {Consumer, Info, Item, LogClient, Move} from "./log-client.js" */

const retentionWarning = 0.75; // as status.RetentionWarning

/** @param {LogClient} s */
export function logView(s) {
	return {
		heading: s.loaded && !s.writable && h("p", { class: "tools faint" }, "read only"),
		main: [s.info && consumersPanel(s), s.deadLetters && deadLettersPanel(s), itemsPanel(s)],
		side: s.info && extentPanel(s.info),
	};
}

/**
 * consumersPanel lists the cursors and worker groups, starting with those that have lost items or are about to.
 * @param {LogClient} s
 */
function consumersPanel(s) {
	/** @type {{title: unknown, class?: string, cell: (c: Consumer) => unknown, sort?: (c: Consumer) => string | number, down?: boolean}[]} */
	const columns = [
		{ title: "Name", cell: (c) => [mark(levelOf(c)), c.name], sort: (c) => c.name },
		{ title: "Kind", class: "wide word", cell: kindOf, sort: (c) => c.kind },
		{ title: "Offset", class: "num wide", cell: (c) => button(String(c.offset), () => s.goTo(String(c.offset)), { key: "offset", class: "link", "aria-label": `Show the items of ${c.name} from offset ${c.offset}` }), sort: (c) => c.offset },
		{ title: "Lag", class: "num", cell: (c) => count(c.lag, "item"), sort: (c) => c.lag, down: true },
		{ title: "Age", class: "num wide", cell: (c) => (c.lag > 0 ? span(c.lag_ms) : "–"), sort: (c) => c.lag_ms, down: true },
		{ title: "Retention used", class: "num wide", cell: (c) => `${Math.round(100 * c.retention_used)} %`, sort: (c) => c.retention_used, down: true },
		{ title: "State", class: "who", cell: (c) => stateOf(s, c) },
	];
	if (s.writable) {
		columns.push(actionsColumn((c) => control(s, "Move", () => move(s, c), { "aria-label": `Move ${c.name}` })));
	}
	const rank = (c) => ["error", "warn", "ok"].indexOf(levelOf(c));
	const rows = s.consumers.toSorted((a, b) => rank(a) - rank(b)).map((c) => ({ ...c, key: `${c.kind} ${c.name}` }));
	return h("section", { class: "panel consumers", key: "consumers", "aria-label": "Consumers" }, h("header", null, h("h2", null, "Consumers")),
		rows.length > 0 ? table("consumers", columns, rows, s.refresh) : emptyState("The log has no cursors or worker groups."));
}

/** @param {Consumer} c */
function kindOf(c) {
	return c.kind === "workers" ? "worker group" : "cursor";
}

/** @param {Consumer} c */
function levelOf(c) {
	return c.lost ? "error" : c.retention_used >= retentionWarning || c.failed ? "warn" : "ok";
}

/**
 * @param {LogClient} s
 * @param {Consumer} c
 */
function stateOf(s, c) {
	const failed = `${number(c.failed)} failed`;
	return [
		c.lost ? `${count(c.lost, "item")} lost; ` : c.retention_used >= retentionWarning && (s.info.keep_unread ? "fills the log; " : "about to lose items; "),
		c.kind === "cursors" ? (c.reader ? `read by ${c.reader}` : "no reader")
			: [`${number(c.taken)} taken, `, c.failed ? button(failed, () => s.showDeadLetters(c.name), { key: "failed", class: "link", "aria-label": `Show the dead letters of ${c.name}` }) : failed],
		c.note && h("p", { class: "faint" }, c.note),
	];
}

/**
 * @param {LogClient} s
 * @param {Consumer} c
 */
function move(s, c) {
	confirm(s, {
		preview: (input) => s.planMove(c, parseTarget(input)),
		question: (planned) => ({
			title: [`Move the ${kindOf(c)} `, h("code", null, c.name), "?"],
			field: { label: "New position", value: String(c.offset), hint: positionHint },
			text: planned ? effectOf(planned) : `It is at offset ${c.offset}, and the next offset of the log is ${s.info.next}.`,
			action: planned ? "Move" : "Preview", destructive: Boolean(planned),
		}),
		write: (planned) => s.move(planned),
	});
}

/** @param {Move} move */
function effectOf({ consumer: c, to, effect }) {
	if (!effect) {
		return `It moves from offset ${c.offset} to ${to}, and ${to < c.offset ? "repeats" : "skips"} ${count(Math.abs(to - c.offset), "item")}. Its reader loses the lease.`;
	}
	const losses = `The group loses ${count(effect.claims, "claimed item")} and ${count(effect.dead_letters, "dead letter")}.`;
	return `It moves from offset ${effect.from} to ${to}, skips ${count(effect.skipped, "item")}, and repeats ${count(effect.repeated, "item")}. ${losses}`;
}

/**
 * @param {LogClient} s
 * @param {string} group
 * @param {"retry" | "purge"} operation
 */
function applyToAll(s, group, operation) {
	const [action, effect] = operation === "retry" ? ["Retry", "Its workers process them again."] : ["Purge", "Their items are never processed. This cannot be undone."];
	confirm(s, {
		read: () => s.readBatch(group),
		question: ({ total }) => ({
			title: [`${action} all dead letters of `, h("code", null, group), "?"], text: `The group has ${count(total, "dead letter")}. ${effect}`, action, destructive: operation === "purge",
		}),
		write: (batch) => s.applyToBatch(operation, batch),
	});
}

/** @param {LogClient} s */
function deadLettersPanel(s) {
	const list = s.deadLetters;
	const total = s.consumers.find((c) => c.kind === "workers" && c.name === list.group)?.failed ?? 0;
	return h("section", { class: "panel", key: "dead letters", "aria-label": "Dead letters" },
		h("header", null, h("h2", null, "Dead letters of ", h("code", null, list.group)), h("p", { class: "tools" },
			s.writable && total > 0 && [
				control(s, "Retry all", () => applyToAll(s, list.group, "retry")),
				control(s, "Purge all", () => applyToAll(s, list.group, "purge")),
			],
			button("Close", () => s.showDeadLetters(undefined)))),
		!list.items?.length ? emptyState(list.items ? "No dead letters." : "Loading…") : expandableTable({
			rows: list.items, id: (f) => String(f.offset), title: "Offset", opened: list.opened,
			open: (id) => {
				list.opened = id;
				s.refresh();
			},
			columns: [
				{ title: "Value", class: "fill wide", cell: valueOf },
				{ title: "Last error", class: "fill", cell: (f) => preview(f.last_error, text) },
				{ title: "Attempts", class: "num wide", cell: (f) => number(f.attempts) },
				{ title: "Failed", class: "num wide", cell: (f) => timestamp(f.failed_at) },
				s.writable && actionsColumn((f) => control(s, "Retry", () => act(s, () => s.retry(list.group, f.offset)), { "aria-label": `Retry ${f.offset}` })),
			],
			details: (f) => [["Last error", inFull(f.last_error, text)], ["Traceback", inFull(f.traceback, text)], ["Failed", exactTime(f.failed_at)], ["Attempts", f.attempts], ["Worker", f.worker], ...detailsOf(f)],
		}),
		pages(s, list.pager));
}

/** @param {Item} item */
function valueOf(item) {
	return item.error ? h("span", { class: "faint" }, "unavailable") : preview(item.value);
}

/**
 * @param {Item} item
 * @returns {[string, unknown][]}
 */
function detailsOf(item) {
	return [["Value", item.error ?? inFull(item.value)], ["Appended", item.time && exactTime(item.time)], ["Trace", item.trace?.traceparent && preview(item.trace.traceparent)]];
}

/** @param {LogClient} s */
function itemsPanel(s) {
	const submit = (event) => {
		event.preventDefault();
		const input = event.target.elements.position;
		input.setCustomValidity(checkPosition(input.value));
		if (input.reportValidity()) {
			s.goTo(parsePosition(input.value));
		}
	};
	return h("section", { class: "panel", key: "items", "aria-label": "Items" },
		h("header", null, h("h2", null, "Items"),
			h("form", { class: "tools", onsubmit: submit, novalidate: true },
				h("input", { name: "position", placeholder: "Offset or time", "aria-label": "Offset or time", title: positionHint, autocomplete: "off" }),
				h("button", null, "Go"),
				button("Oldest", () => s.goTo("oldest")),
				button("Follow", () => (s.following ? s.stopFollowing() : s.follow()), { "aria-pressed": String(s.following) }))),
		readState(s),
		s.loaded ? items(s) : !s.error && emptyState("Loading…"));
}

/** @param {LogClient} s */
function items(s) {
	const { oldest, next } = s.info;
	const removed = oldest > 1 && s.view.offset < oldest + Number(s.view.backward);
	return [
		removed && emptyState(`The items before offset ${oldest} have been removed.`),
		s.items.length === 0 ? emptyState(oldest === next ? "The log is empty." : !removed && `No items yet: the next offset is ${next}.`) : expandableTable({
			rows: s.newestFirst ? s.items.toReversed() : s.items, id: (item) => String(item.offset), title: s.newestFirst ? "Offset ↓" : "Offset ↑",
			opened: s.opened, open: (id) => s.open(id), details: detailsOf,
			columns: [{ title: "Time", class: "num", cell: (item) => timestamp(item.time) }, { title: "Value", class: "fill", cell: valueOf }],
		}),
		h("p", { class: "pages" },
			s.start > oldest && pageButton("← Older", () => s.show(s.start, true)),
			!s.following && s.end < next && pageButton("Newer →", () => s.show(s.end, false))),
	];
}

/**
 * extentPanel shows which items the log retains, and its limits.
 * @param {Info} log
 */
function extentPanel(log) {
	return panel("Retention", facts([
		["Offsets", log.oldest < log.next ? `${log.oldest} to ${log.next - 1}` : `none; the next is ${log.next}`],
		["Oldest item", timestamp(log.oldest_time)],
		["Size", size(log.bytes)],
		["Size limit", log.keep_bytes ? size(log.keep_bytes) : log.max_bytes ? `rejects appends at ${size(log.max_bytes)}` : "none"],
		["Age limit", log.keep_for_ms ? span(log.keep_for_ms) : "none"],
		["Unread items", log.keep_unread && "kept; a full log rejects appends"],
	]));
}
