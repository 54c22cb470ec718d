// The list of collections, and the live view of one collection's contents.

import { h } from "./dom.js";
import { count, number, rate, span, time } from "./format.js";
import { levelOf, memberCount } from "./groups.js";
import { consumersPanel, extentPanel } from "./log.js";
import { viewOf } from "./model.js";
import { chart, emptyState, facts, link, mark, nodeLink, panel, problemsPanel, table, title } from "./parts.js";
import { CollectionClient, isReadable, text } from "./collection-client.js";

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

let client; // for the collection being shown

// leave closes the collection's subscription when the user navigates to another view.
export function leave(route) {
	if (client && route.join("/") !== `collections/${client.kind}/${client.name}`) {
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
	if (!client && isReadable(kind)) {
		client = new CollectionClient(kind, name, refresh);
	}
	return [
		title(levelOf(model, g), name, kinds[kind] ?? kind),
		problemsPanel(model, `groups/${g.id}`),
		h("div", { class: "columns two" },
			h("div", { class: "column" }, client
				? h("section", { class: "panel", "aria-label": "Content" }, toolbar(client), problem(client), canAdd(client) && addForm(client), content(client))
				: kind === "log" ? consumersPanel(g.collection.log, refresh)
				: panel("Content", emptyState(`This page cannot show the content of a ${kinds[kind] ?? kind}.`))),
			h("div", { class: "column" },
				g.collection.jobs && jobsPanel(g.collection.jobs),
				g.collection.log && extentPanel(g.collection.log),
				client && panel("Latest changes", client.changes.length === 0 ? emptyState("No changes since this page was opened.") : h("ol", { class: "events" }, client.changes.map((c) =>
					h("li", { key: c.n, class: "change" }, h("time", { datetime: c.at }, time(c.at)), h("p", { class: "what" }, h("span", { class: "faint" }, c.kind), " ", h("code", null, c.text)))))),
				panel("About", facts([
					[kind === "keyedlock" ? "Held keys" : "Elements", g.collection.elements && number(g.collection.elements)],
					["Replicas", link(`groups/${g.id}`, memberCount(g))],
					["Leader", g.leader ? nodeLink(model, g.leader) : "none"],
					["Writes", [chart(`groups/${g.id}`), ` ${rate(g.rate)} / s`]],
					["Requires", [g.collection.secret && "a secret", g.collection.tickets && "tickets"].filter(Boolean).join(" and ")],
				])))),
	];
}

const kinds = { vec: "list", keyedlock: "keyed lock" }; // display names

// jobsPanel summarizes the jobs of a queue. Only a managed queue has totals and a last error.
function jobsPanel(jobs) {
	return panel("Jobs", facts([
		["Ready", number(jobs.ready)],
		["Oldest ready", jobs.oldest_ready_ms > 0 && span(jobs.oldest_ready_ms)],
		["Delayed", number(jobs.delayed)],
		["Taken", number(jobs.taken)],
		["Failed", [jobs.failed > 0 && mark("warn"), number(jobs.failed)]],
		["Completed", jobs.managed && number(jobs.completed)],
		["Failed attempts", jobs.managed && number(jobs.failed_attempts)],
		["Last error", jobs.last_error_at && [h("time", { class: "faint", datetime: jobs.last_error_at }, time(jobs.last_error_at)), " ", h("code", null, jobs.last_error)]],
	]));
}

function isRestricted(g) {
	return g.collection.secret || g.collection.tickets;
}

function toolbar(s) {
	const choice = (state, label) => h("button", { type: "button", "aria-pressed": String(s.state === state), onclick: () => s.setFilter({ state }) }, label);
	return h("header", { class: "bar-of" },
		h("h2", null, "Content"),
		s.keyed && h("input", { type: "search", class: "filter", placeholder: "Key prefix", "aria-label": "Show only keys with this prefix", value: s.prefix, oninput: (e) => s.setFilter({ prefix: e.target.value }) }),
		s.kind === "queue" && h("div", { class: "choice", role: "group", "aria-label": "Job state" }, choice("", "All"), choice("failed", "Failed")),
		h("span", { class: "faint" }, s.writable || s.kind === "lock" ? "" : s.loaded ? "read only" : ""));
}

function problem(s) {
	const text = s.notice ?? s.error;
	return text && h("p", { class: "refused", role: "alert" }, `${text.charAt(0).toUpperCase()}${text.slice(1)}${/[.!?]$/.test(text) ? "" : "."}`);
}

function canAdd(s) {
	return s.writable && s.loaded && !(s.single && s.rows.length > 0); // A single value is edited in place.
}

function addForm(s) {
	const submit = (event) => {
		event.preventDefault();
		const form = event.target;
		s.add(form.elements.key?.value, form.elements.value?.value).then((ok) => ok && form.reset());
	};
	return h("form", { class: "add", onsubmit: submit },
		s.keyed && h("input", { name: "key", placeholder: s.kind === "set" ? "Element" : "Key", "aria-label": s.kind === "set" ? "Element" : "Key", required: true, autocomplete: "off" }),
		s.valued && h("input", { name: "value", placeholder: "Value", "aria-label": "Value, JSON or a string", required: true, autocomplete: "off" }),
		h("button", null, s.single ? "Set" : "Add"));
}

function content(s) {
	if (!s.loaded) {
		return emptyState(s.error ? "" : "Loading…");
	}
	if (s.rows.length === 0) {
		return emptyState(s.prefix ? "No key has this prefix." : s.state ? "No failed jobs." : "The collection is empty.");
	}
	const columns = [];
	if (s.named) {
		columns.push({ title: s.kind === "vec" ? "Position" : s.kind === "set" ? "Element" : "Key", class: "key", cell: (r) => truncated(s, r, r.key) });
	}
	if (s.kind === "queue") {
		columns.push({ title: "Priority", class: "wide", cell: (r) => text(r.priority) });
	}
	if (s.kind === "lock") {
		columns.push({ title: "Held by", cell: (r) => (r.value.held ? r.value.holder : "none") });
	}
	if (s.valued) {
		columns.push({ title: "Value", cell: (r) => (s.selected?.id === r.id && s.selected.action === "edit" ? editor(s, r) : truncated(s, r, r.value, "value")) });
	}
	if (s.kind === "queue") {
		columns.push({ title: "State", cell: jobState });
	}
	if (s.writable && s.kind !== "lock" && s.kind !== "once") {
		columns.push({ title: h("span", { class: "unseen" }, "Actions"), class: "num acts", cell: (r) => actions(s, r) });
	}
	return [
		table("content", columns.map((column) => ({ ...column, cell: ({ row }) => column.cell(row) })),
			s.rows.map((row) => ({ key: row.id, row, class: s.fresh.has(row.id) ? "fresh" : null }))),
		h("p", { class: "pages" },
			s.before.length > 0 && h("button", { type: "button", onclick: () => s.back() }, "← Previous"),
			s.next && h("button", { type: "button", onclick: () => s.forward() }, "Next →")),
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

function jobState(job) {
	switch (job.state) {
		case "taken":
			return `claimed by ${job.worker} until ${time(job.until)}`;
		case "delayed":
			return `delayed until ${time(job.until)}`;
		case "failed":
			return [mark("warn"), `failed after ${count(job.attempts, "attempt")}`];
		default:
			return job.state;
	}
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
		["failed", "delayed"].includes(row.state) && h("button", { type: "button", key: "retry", "aria-label": `Retry ${text(row.key)}`, onclick: () => s.retryJob(row) }, "Retry"),
		s.kind !== "set" && s.kind !== "queue" && h("button", { type: "button", key: "edit", "aria-label": `Edit ${text(row.key)}`, onclick: edit }, action === "edit" ? "Cancel" : "Edit"),
		h("button", { type: "button", key: "delete", class: action === "delete" ? "sure" : null, "aria-label": `Delete ${text(row.key)}`, onclick: () => (action === "delete" ? s.remove(row) : s.choose(row, "delete")) }, action === "delete" ? "Confirm" : "Delete"),
	];
}
