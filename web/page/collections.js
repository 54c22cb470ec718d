// The list of collections, and the live view of one collection's contents.

import { act, addForm, confirm, control, outcome } from "./action.js";
import { Conflict, drafts, isReadable, keyLabel, literal, text } from "./api-client.js";
import { CollectionClient, isChanged } from "./collection-client.js";
import { dismiss } from "./dialog.js";
import { h } from "./dom.js";
import { number, rate, span, time } from "./format.js";
import { levelOf, memberCount } from "./groups.js";
import { LogClient } from "./log-client.js";
import { logView } from "./log.js";
import { viewOf } from "./model.js";
import { chart, emptyState, facts, link, mark, nodeLink, panel, problemsPanel, table, title } from "./parts.js";
import { QueueClient } from "./queue-client.js";
import { queueView } from "./queue.js";
import { actionsColumn, failure, inFull, pages, readState } from "./rows.js";
import { hasEnded } from "./session.js";
import { backupAge } from "./storage.js";

/** @import {Row} from "./collection-client.js" */

export function list(model, filter, refresh) {
	const rows = filter(model.collections, (g) => g.name);
	return table("collections", [
		{ title: "Name", cell: (g) => [mark(levelOf(model, g)), link(viewOf(g), g.collection.name)], sort: (g) => g.collection.name },
		{ title: "Kind", class: "word", cell: (g) => g.collection.kind, sort: (g) => g.collection.kind },
		{ title: "Leader", class: "wide", cell: (g) => (g.leader ? nodeLink(model, g.leader) : "none"), sort: (g) => model.label(g.leader) },
		{ title: "Elements", class: "num wide", cell: (g) => (isRestricted(g) ? "–" : number(g.collection.elements)), sort: (g) => g.collection.elements ?? 0, down: true },
		{ title: "Replicas", class: "num", cell: (g) => memberCount(g), sort: (g) => g.members.length, down: true },
		{ title: "Writes / s", class: "num trend", cell: (g) => [chart(`groups/${g.id}`), h("span", null, rate(g.rate))], sort: (g) => g.rate, down: true },
	], rows, refresh);
}

/**
 * queueTable lists queues with the number of jobs in each state.
 * @param {import("./model.js").Model} model
 * @param {object[]} queues their groups
 * @param {() => void} [refresh] makes the table sortable
 */
export function queueTable(model, queues, refresh) {
	const column = (title, field, kind, format = number) => ({
		title, class: kind, cell: (g) => (g.collection.jobs ? format(g.collection.jobs[field]) : "–"), sort: (g) => g.collection.jobs?.[field] ?? 0, down: true,
	});
	return table("queues", [
		{ title: "Name", cell: (g) => [mark(levelOf(model, g)), link(viewOf(g), g.collection.name), g.collection.jobs?.paused && h("span", { class: "badge" }, "paused")], sort: (g) => g.collection.name },
		column("Ready", "ready", "num"), column("Delayed", "delayed", "num wide"), column("Taken", "taken", "num"), column("Failed", "failed", "num"),
		column("Oldest ready", "oldest_ready_ms", "num wide", (ms) => (ms > 0 ? span(ms) : "–")),
	], queues, refresh);
}

let client; // for the collection being shown
let left; // for a collection that the user has left during an action

// Drafts outlast their views, but not the page. After the end of the session, the page cannot show or save them.
addEventListener("beforeunload", (event) => {
	if (!hasEnded() && drafts.values().some(({ key, value, edit }) => key || value || isChanged(edit))) {
		event.preventDefault();
	}
});

// leave closes the collection's subscription when the user navigates to another view.
export function leave(route) {
	if (client && route.join("/") !== `collections/${client.kind}/${client.name}`) {
		dismiss();
		client.close();
		left = client.busy ? client : left;
		client = undefined;
	}
	client?.onNavigate();
}

// latestOutcome displays the result of the latest action, also if the user has left its view.
export function latestOutcome() {
	const s = [client, left].find((x) => x?.busy || x?.outcome) ?? client;
	return s && outcome(s);
}

export function detail(model, kind, ...rest) {
	const name = rest.slice(0, -1).join("/");
	const refresh = rest.at(-1);
	const g = model.collections.find((x) => x.collection.kind === kind && x.collection.name === name);
	if (!g) {
		return null;
	}
	const { Client, view } = views[kind] ?? { Client: CollectionClient, view: elementsView };
	if (!client && isReadable(kind)) {
		client = new Client(kind, name, refresh);
	}
	const { heading, top, main, side } = client ? view(client, g, model.at) : { main: panel("Content", emptyState(`This page cannot show the content of a ${kinds[kind] ?? kind}.`)) };
	return [
		title(levelOf(model, g), name, kinds[kind] ?? kind, undefined, heading),
		problemsPanel(model, `groups/${g.id}`, "brief"),
		top,
		h("div", { class: `columns two ${kind}`, key: `${kind}/${name}` },
			h("div", { class: "column" }, main),
			h("div", { class: "column" },
				side,
				panel("About", facts([
					[kind === "keyedlock" ? "Held keys" : "Elements", g.collection.elements && number(g.collection.elements)],
					["Replicas", link(`groups/${g.id}`, memberCount(g))],
					["Leader", g.leader ? nodeLink(model, g.leader) : "none"],
					["Writes", [chart(`groups/${g.id}`), ` ${rate(g.rate)} / s`]],
					["Last backup", backupAge(model, g)],
					["Requires", [g.collection.secret && "a secret", g.collection.tickets && "tickets"].filter(Boolean).join(" and ")],
				])))),
	];
}

const kinds = { vec: "list", keyedlock: "keyed lock" }; // display names

// The kinds that have their own client and view. A view returns what goes into the heading, above the
// columns, into the main column and into the side column.
const views = { queue: { Client: QueueClient, view: queueView }, log: { Client: LogClient, view: logView } };

function elementsView(s) {
	const labels = { key: s.keyed && (s.kind === "set" ? "Element" : "Key"), value: s.valued && "Value", action: s.single ? "Set" : "Add" };
	return {
		main: h("section", { class: "panel", "aria-label": "Content" }, toolbar(s), readState(s), canAdd(s) && addForm(s, labels, (key, value) => s.add(key, value)), content(s)),
		side: panel("Latest changes", s.changes.length === 0 ? emptyState("No changes since this page was opened.") : h("ol", { class: "events" }, s.changes.map((c) =>
			h("li", { key: c.n, class: "change" }, h("time", { datetime: c.at }, time(c.at)), h("p", { class: "what" }, h("span", { class: "faint" }, c.kind), " ", h("code", null, c.text)))))),
	};
}

function isRestricted(g) {
	return g.collection.secret || g.collection.tickets;
}

function toolbar(s) {
	return h("header", { class: "bar-of" },
		h("h2", null, "Content"),
		s.keyed && h("input", { type: "search", class: "filter", placeholder: "Key prefix", "aria-label": "Show only keys with this prefix", value: s.prefix, oninput: (e) => s.setPrefix(e.target.value) }),
		h("span", { class: "faint" }, s.writable || s.kind === "lock" ? "" : s.loaded ? "read only" : ""));
}

function canAdd(s) {
	return s.writable && s.loaded && !(s.single && s.rows.length > 0); // A single value is edited in place.
}

function content(s) {
	if (!s.loaded) {
		return emptyState(s.error ? "" : "Loading…");
	}
	const rows = s.shownRows;
	if (rows.length === 0) {
		return emptyState(s.prefix ? "No key has this prefix." : "The collection is empty.");
	}
	const columns = [];
	if (s.named) {
		columns.push({ title: s.kind === "vec" ? "Position" : s.kind === "set" ? "Element" : "Key", class: "key", cell: (r) => h("div", { tabindex: 0 }, truncated(s, r, r.key)) });
	}
	if (s.kind === "lock") {
		columns.push({ title: "Held by", cell: (r) => (r.value.held ? r.value.holder : "none") });
	}
	if (s.valued) {
		columns.push({ title: "Value", cell: (r) => (s.edit?.row.id === r.id ? editor(s, r) : truncated(s, r, r.value, "value")) });
	}
	if (s.writable && s.kind !== "lock" && s.kind !== "once") {
		columns.push(actionsColumn((r) => actions(s, r)));
	}
	return [
		h("div", { key: "content", class: "elements" }, table("content", columns.map((column) => ({ ...column, cell: ({ row }) => column.cell(row) })),
			rows.map((row) => ({ key: row.id, row, class: s.edit?.row.id === row.id ? "editing" : s.fresh.has(row.id) ? "fresh" : null })))),
		pages(s, s.pager),
	];
}

// truncated renders a key or a value. A long one is truncated until the user expands it.
function truncated(s, row, value, kind) {
	const limit = kind === "value" ? 300 : 100;
	const all = kind === "value" ? literal(value) : keyLabel(value);
	if (all === "") {
		return h("span", { class: `faint ${kind ?? ""}` }, "empty");
	}
	if (all.length <= 1.5 * limit || s.expanded.has(row.id)) {
		return h("code", { class: kind }, all);
	}
	const more = () => {
		s.expanded.add(row.id);
		s.refresh();
	};
	return [h("code", { class: kind }, all.slice(0, limit), "…"), h("button", { type: "button", class: "more", onclick: more }, `Show all ${number(all.length)} characters`)];
}

/**
 * @param {CollectionClient} s
 * @param {Row} row
 */
function editor(s, row) {
	const { edit } = s;
	const save = async (condition) => {
		if (s.busy) {
			return;
		}
		if (await act(s, () => s.save(condition), (error) => { edit.error = error; })) {
			closeEditor(s);
		} else {
			focusEditor();
		}
	};
	const submit = (event) => {
		event.preventDefault();
		save();
	};
	const key = (event) => {
		if (event.key === "Escape") {
			closeEditor(s);
		} else if (event.key === "Enter" && !event.shiftKey && !event.isComposing && event.target.matches("textarea")) {
			submit(event);
		}
	};
	const condition = edit.error instanceof Conflict && edit.error.now;
	return h("form", { class: "edit", onsubmit: submit, onkeydown: key },
		h("textarea", { name: "value", "aria-label": `Value of ${text(row.key)}`, title: "Enter saves, Shift+Enter inserts a new line", readonly: s.busy,
			value: edit.draft, oninput: (e) => { edit.draft = e.target.value; } }),
		h("label", { title: "Save the text as JSON instead of as a string" },
			h("input", { type: "checkbox", checked: edit.isJSON, disabled: s.busy, onchange: (e) => { edit.isJSON = e.target.checked; } }), "JSON"),
		control(s, "Save", undefined),
		control(s, "Cancel", () => closeEditor(s)),
		failure(edit.error),
		condition && control(s, condition["If-Match"] ? "Overwrite" : "Add again", () => save(condition)));
}

// focusEditor also scrolls the editor's message into view.
function focusEditor() {
	const textarea = /** @type {HTMLTextAreaElement} */ (document.querySelector(".edit textarea"));
	textarea?.focus();
	textarea?.form.scrollIntoView({ block: "nearest" });
}

/**
 * closeEditor discards the draft, and moves the focus to the button that has opened the editor.
 * @param {CollectionClient} s
 */
function closeEditor(s) {
	if (!s.busy) {
		const row = document.querySelector(".editing");
		s.closeEditor();
		/** @type {HTMLElement} */ (row?.querySelector(".acts button"))?.focus();
	}
}

/**
 * @param {CollectionClient} s
 * @param {Row} row
 */
function actions(s, row) {
	const edit = async () => {
		await act(s, async () => {
			if (s.isDirty) {
				throw new Error("Save or cancel this draft before you edit another value.");
			}
			await s.startEdit(row);
		});
		focusEditor();
	};
	const remove = () => confirm(s, {
		seen: row,
		question: (seen) => ({
			title: s.single ? "Delete the value?" : [s.keyed ? "Delete " : "Delete position ", h("code", null, keyLabel(seen.key).slice(0, 200)), "?"],
			text: `This deletes 1 ${s.kind === "map" ? "entry" : s.single ? "value" : "element"} of “${s.name}”, and cannot be undone.`, detail: inFull(seen.value),
			action: "Delete", destructive: true,
		}),
		write: (seen) => s.remove(seen),
	});
	return s.edit?.row.id !== row.id && [
		s.valued && control(s, "Edit", edit, { "aria-label": `Edit ${text(row.key)}` }),
		control(s, "Delete", remove, { "aria-label": `Delete ${text(row.key)}` }),
	];
}
