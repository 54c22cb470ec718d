// The list of collections, and the live view of one collection's contents.

import { isReadable, text } from "./api-client.js";
import { CollectionClient } from "./collection-client.js";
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
import { actionsColumn, addForm, alert, pages } from "./rows.js";
import { backupAge } from "./storage.js";

export function list(model, filter, refresh) {
	const rows = filter(model.collections, (g) => g.name);
	return table("collections", [
		{ title: "Name", cell: (g) => [mark(levelOf(model, g)), link(viewOf(g), g.collection.name)], sort: (g) => g.collection.name },
		{ title: "Kind", cell: (g) => g.collection.kind, sort: (g) => g.collection.kind },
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

// leave closes the collection's subscription when the user navigates to another view.
export function leave(route) {
	if (client && route.join("/") !== `collections/${client.kind}/${client.name}`) {
		dismiss();
		client.close();
		client = undefined;
	}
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
		problemsPanel(model, `groups/${g.id}`),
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
		main: h("section", { class: "panel", "aria-label": "Content" }, toolbar(s), alert(s.notice ?? s.error), canAdd(s) && addForm(labels, (key, value) => s.add(key, value)), content(s)),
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
	if (s.rows.length === 0) {
		return emptyState(s.prefix ? "No key has this prefix." : "The collection is empty.");
	}
	const columns = [];
	if (s.named) {
		columns.push({ title: s.kind === "vec" ? "Position" : s.kind === "set" ? "Element" : "Key", class: "key", cell: (r) => truncated(s, r, r.key) });
	}
	if (s.kind === "lock") {
		columns.push({ title: "Held by", cell: (r) => (r.value.held ? r.value.holder : "none") });
	}
	if (s.valued) {
		columns.push({ title: "Value", cell: (r) => (s.selected?.id === r.id && s.selected.action === "edit" ? editor(s, r) : truncated(s, r, r.value, "value")) });
	}
	if (s.writable && s.kind !== "lock" && s.kind !== "once") {
		columns.push(actionsColumn((r) => actions(s, r)));
	}
	return [
		table("content", columns.map((column) => ({ ...column, cell: ({ row }) => column.cell(row) })),
			s.rows.map((row) => ({ key: row.id, row, class: s.fresh.has(row.id) ? "fresh" : null }))),
		pages(s, s.pager),
	];
}

// truncated renders a key or a value. A long one is truncated until the user expands it.
function truncated(s, row, value, kind) {
	const limit = kind === "value" ? 300 : 100;
	const all = text(value);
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

function editor(s, row) {
	const submit = (event) => {
		event.preventDefault();
		s.put(row, event.target.elements.value.value).then((ok) => ok && focusButton(`Edit ${text(row.key)}`));
	};
	const key = (event) => {
		if (event.key === "Escape") {
			s.deselect();
			focusButton(`Edit ${text(row.key)}`);
		} else if (event.key === "Enter" && !event.shiftKey && !event.isComposing) {
			event.preventDefault();
			event.target.form.requestSubmit();
		}
	};
	return h("form", { class: "edit", onsubmit: submit },
		h("textarea", { name: "value", "aria-label": `Value of ${text(row.key)}`, title: "Enter saves, Shift+Enter inserts a new line", rows: Math.min(12, s.selected.draft.split("\n").length + Math.floor(s.selected.draft.length / 60)),
			value: s.selected.draft, oninput: (e) => { s.selected.draft = e.target.value; }, onkeydown: key }),
		h("label", { title: "Save the text as JSON instead of as a string" },
			h("input", { type: "checkbox", checked: s.selected.isJSON, onchange: (e) => { s.selected.isJSON = e.target.checked; } }), "JSON"),
		h("button", null, "Save"));
}

// focusButton moves the focus to a row's button after the focused editor was removed.
function focusButton(label) {
	[...document.querySelectorAll(".acts button")].find((button) => button.getAttribute("aria-label") === label)?.focus();
}

function actions(s, row) {
	const action = s.selected?.id === row.id && s.selected.action;
	const edit = () => (action === "edit" ? s.deselect() : s.choose(row, "edit").then(() => document.querySelector(".edit textarea")?.focus()));
	return [
		s.kind !== "set" && h("button", { type: "button", key: "edit", "aria-label": `Edit ${text(row.key)}`, onclick: edit }, action === "edit" ? "Cancel" : "Edit"),
		h("button", { type: "button", key: "delete", class: action === "delete" ? "sure" : null, "aria-label": `Delete ${text(row.key)}`, onclick: () => (action === "delete" ? s.remove(row) : s.choose(row, "delete")) }, action === "delete" ? "Confirm" : "Delete"),
	];
}
