// The panels of a log: its extent and retention, and the lag of its cursors and worker groups.

import { h } from "./dom.js";
import { count, number, size, span } from "./format.js";
import { emptyState, facts, mark, panel, table } from "./parts.js";

/**
 * @typedef {{kind: string, name: string, offset: number, lag: number, lag_ms: number, retention_used: number,
 *     lost?: number, reader?: string, taken?: number, failed?: number}} Consumer
 * @typedef {{oldest: number, next: number, bytes: number, keep_bytes?: number, keep_for_ms?: number,
 *     consumers?: Consumer[], omitted?: number}} Log
 */

const retentionWarning = 0.75; // as status.RetentionWarning

/**
 * consumersPanel lists the cursors and worker groups, starting with those that are closest to losing items.
 * @param {Log | undefined} log is undefined if the members do not report it
 * @param {() => void} refresh
 */
export function consumersPanel(log, refresh) {
	if (!log?.consumers) {
		return panel("Consumers", emptyState(log ? "The log has no cursors or worker groups." : "The members do not report the consumers of a log that has a secret or tickets."));
	}
	/** @type {{title: string, class?: string, cell: (c: Consumer) => unknown, sort?: (c: Consumer) => string | number, down?: boolean}[]} */
	const columns = [
		{ title: "Name", cell: (c) => [mark(levelOf(c)), c.name], sort: (c) => c.name },
		{ title: "Kind", class: "wide", cell: (c) => (c.kind === "workers" ? "worker group" : c.kind), sort: (c) => c.kind },
		{ title: "Offset", class: "num wide", cell: (c) => String(c.offset), sort: (c) => c.offset },
		{ title: "Lag", class: "num", cell: (c) => count(c.lag, "item"), sort: (c) => c.lag, down: true },
		{ title: "Age", class: "num", cell: (c) => (c.lag > 0 ? span(c.lag_ms) : "–"), sort: (c) => c.lag_ms, down: true },
		{ title: "Retention used", class: "num wide", cell: (c) => `${Math.round(100 * c.retention_used)} %`, sort: (c) => c.retention_used, down: true },
		{ title: "State", cell: stateOf },
	];
	return panel("Consumers", table("consumers", columns, log.consumers.map((c) => ({ ...c, key: `${c.kind} ${c.name}` })), refresh),
		log.omitted && h("p", { class: "nothing" }, `“mosaik log cursors” lists ${number(log.omitted)} more.`));
}

/** @param {Consumer} c */
function levelOf(c) {
	return c.lost ? "error" : c.retention_used >= retentionWarning || c.failed ? "warn" : "ok";
}

/** @param {Consumer} c */
function stateOf(c) {
	const activity = c.kind === "workers" ? `${number(c.taken)} taken, ${number(c.failed)} failed` : c.reader ? `read by ${c.reader}` : "no reader";
	if (c.lost) {
		return `${count(c.lost, "item")} lost; ${activity}`;
	}
	return c.retention_used >= retentionWarning ? `about to lose items; ${activity}` : activity;
}

/**
 * extentPanel shows which items the log retains, and its limits.
 * @param {Log} log
 */
export function extentPanel(log) {
	return panel("Items", facts([
		["Offsets", log.oldest < log.next ? `${log.oldest} to ${log.next - 1}` : `none; the next is ${log.next}`],
		["Size", size(log.bytes)],
		["Size limit", log.keep_bytes ? size(log.keep_bytes) : "none"],
		["Age limit", log.keep_for_ms ? span(log.keep_for_ms) : "none"],
	]));
}
