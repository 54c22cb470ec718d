// The panels about durable data: free disk space, damaged files, and the age of backups.

import { h } from "./dom.js";
import { count, size, span, time } from "./format.js";
import { nameOf } from "./model.js";
import { emptyState, facts, link, linkedPanel, mark, nodeLink, panel, table } from "./parts.js";

/**
 * @import {Model} from "./model.js"
 * @typedef {{dir: string, size_bytes: number, free_bytes: number, reserve_bytes: number, full?: boolean, damaged?: number,
 *     damage_found?: number, verified?: string}} Store
 * @typedef {{id: string, replaced?: boolean, last_backup?: string, members: {durable?: boolean}[]}} Group
 */

const maxRows = 8;

/**
 * storagePanel lists the stores of the network, starting with those that need attention, and the age of its backups.
 * @param {Model} model
 */
export function storagePanel(model) {
	const rank = (store) => ["error", "warn", "ok"].indexOf(levelOf(store));
	const stores = model.nodes.filter((node) => node.up).flatMap((node) => (node.stores ?? []).map((store) => ({ ...store, node: node.id, key: node.id + store.dir })))
		.sort((a, b) => rank(a) - rank(b) || leastFree([a]) - leastFree([b]));
	const backups = backupSummary(model);
	return (stores.length > 0 || backups) && linkedPanel("Storage", "nodes", stores.length > maxRows ? `${maxRows} of ${stores.length}` : "",
		stores.length > 0 && table("stores", [
			{ title: "Node", cell: (store) => [mark(levelOf(store)), nodeLink(model, store.node)] },
			{ title: "Free space", cell: freeSpace },
			{ title: "Damage", cell: damage },
		], stores.slice(0, maxRows)),
		backups && emptyState(backups));
}

/**
 * backupSummary describes the group with the oldest backup. It ignores groups in memory that were never backed up.
 * @param {Model} model
 */
function backupSummary(model) {
	const groups = model.groups.filter((g) => !g.replaced && (g.last_backup || g.members.some((m) => m.durable)));
	const [oldest] = groups.filter((g) => g.last_backup).sort((a, b) => Date.parse(a.last_backup) - Date.parse(b.last_backup));
	const missing = groups.filter((g) => !g.last_backup).length;
	if (!oldest) {
		return missing > 0 && "No backup is recorded.";
	}
	const differ = groups.some((g) => g.last_backup && Date.parse(g.last_backup) - Date.parse(oldest.last_backup) > 60000);
	return [differ ? ["Oldest backup, of ", link(`groups/${oldest.id}`, nameOf(oldest)), ": "] : "Last backup: ", backupAge(model, oldest), ". ",
		missing > 0 && [link("groups", count(missing, "group")), " without a backup."]];
}

/**
 * @param {Model} model
 * @param {Group} group
 */
export function backupAge(model, { last_backup: at }) {
	return at ? h("time", { datetime: at, title: time(at) }, `${span(model.at - Date.parse(at))} ago`) : "none";
}

/**
 * storePanels shows the stores of one node.
 * @param {Model} model
 * @param {Store[]} [stores]
 */
export function storePanels(model, stores = []) {
	return stores.length > 0 && panel("Storage", stores.map((store) => facts([
		["Directory", store.dir && h("code", null, store.dir)],
		["Free space", [store.full && mark("error"), freeSpace(store)]],
		["Reserve", store.reserve_bytes > 0 && size(store.reserve_bytes)],
		["Damage", [store.damage_found > 0 && mark(store.damaged ? "error" : "warn"), damage(store)]],
		["Verified", store.verified ? `${span(model.at - Date.parse(store.verified))} ago` : "not yet"],
	])));
}

/**
 * leastFree returns the free bytes of the fullest store, or Number.MAX_VALUE if no store knows its space.
 * @param {Store[]} [stores]
 */
export function leastFree(stores = []) {
	return Math.min(Number.MAX_VALUE, ...stores.filter((store) => store.size_bytes > 0).map((store) => store.free_bytes ?? 0));
}

/** @param {Store} store */
function levelOf(store) {
	return store.full || store.damaged ? "error" : store.damage_found ? "warn" : "ok";
}

/** @param {Store} store */
function freeSpace(store) {
	return store.size_bytes > 0 ? `${size(store.free_bytes ?? 0)} of ${size(store.size_bytes)}${store.full ? ", below the reserve" : ""}` : "unknown";
}

/** @param {Store} store */
function damage({ damaged, damage_found: found }) {
	return damaged ? `${count(damaged, "file")} not repaired` : found ? `${count(found, "file")} found and repaired` : "none found";
}
