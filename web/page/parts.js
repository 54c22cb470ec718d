// Components that several views share: status icons, links, tables, problems, events and sparklines.

import { h } from "./dom.js";
import { isSet, number, span, time } from "./format.js";
import { historyOf, viewOf } from "./model.js";

const maxLinks = 6; // below a problem or an event
const words = { ok: "healthy", info: "note", warn: "warning", error: "problem", unknown: "unknown" };

// mark returns a status icon. The level is conveyed by shape, by color and by a label for screen readers.
export function mark(level, label = words[level]) {
	const shape = {
		ok: [h("circle", { cx: 8, cy: 8, r: 5 })],
		info: [h("circle", { cx: 8, cy: 8, r: 4.5, class: "hollow" })],
		unknown: [h("circle", { cx: 8, cy: 8, r: 4.5, class: "hollow dashed" })],
		warn: [h("path", { d: "M8 1.8 15 14H1Z" }), h("path", { d: "M8 6v3.6M8 11.4v.6", class: "cut" })],
		error: [h("path", { d: "M5 1.5h6L14.5 5v6L11 14.5H5L1.5 11V5Z" }), h("path", { d: "m5.4 5.4 5.2 5.2m0-5.2-5.2 5.2", class: "cut" })],
	}[level];
	return h("span", { class: `mark ${level}` }, h("svg", { viewBox: "0 0 16 16", "aria-hidden": "true" }, shape), h("span", { class: "unseen" }, label));
}

// link returns a link to a view of this page.
export function link(resource, text, attributes) {
	return h("a", { href: `#/${resource}`, ...attributes }, text);
}

export function nodeLink(model, id) {
	const node = model.byNode.get(id);
	return node ? link(`nodes/${id}`, node.label) : h("span", { class: "faint" }, model.label(id));
}

export function panel(title, ...content) {
	return h("section", { class: "panel", key: title, "aria-label": title }, h("header", null, h("h2", null, title)), content);
}

// linkedPanel returns a panel whose title links to the full list.
export function linkedPanel(title, resource, note, ...content) {
	return h("section", { class: "panel", "aria-label": title },
		h("header", null, h("h2", null, link(resource, title)), h("span", { class: "faint" }, note)), content);
}

export function emptyState(text) {
	return h("p", { class: "nothing" }, text);
}

const sorts = new Map(); // by table: { column, down }

// table returns a table of rows. Each column has a title, a cell function and optionally a sort function that returns
// the sort key. Columns with the class "wide" are hidden on small screens. A row's "detail" is shown below it.
export function table(name, columns, rows, refresh) {
	const sort = sorts.get(name);
	const by = sort && columns.find((column) => column.title === sort.column)?.sort;
	if (by) {
		const direction = sort.down ? -1 : 1;
		rows = [...rows].sort((a, b) => direction * compare(by(a), by(b)));
	}
	const head = columns.map((column) => {
		const own = by && sort.column === column.title;
		const onSort = () => {
			sorts.set(name, { column: column.title, down: own ? !sort.down : Boolean(column.down) });
			refresh();
		};
		return h("th", { scope: "col", class: column.class, "aria-sort": own ? (sort.down ? "descending" : "ascending") : null },
			refresh && column.sort ? h("button", { type: "button", onclick: onSort }, column.title) : column.title);
	});
	return h("div", { class: "scroll" }, h("table", null,
		h("thead", null, h("tr", null, head)),
		h("tbody", { "data-list": true }, rows.map((row, i) => [
			h("tr", { key: row.key ?? row.id ?? i, class: row.class }, columns.map((column) => h("td", { class: column.class }, column.cell(row)))),
			row.detail && h("tr", { key: `\0detail ${row.key}`, class: "detail" }, h("td", { colspan: columns.length }, row.detail)),
		]))));
}

function compare(a, b) {
	return typeof a === "string" ? a.localeCompare(b, "en", { numeric: true }) : a - b;
}

// chart draws the rate history of a resource as a sparkline.
export function chart(resource) {
	return sparkline(historyOf(resource));
}

/** @param {number[]} values oldest first */
export function sparkline(values) {
	const max = Math.max(...values, 1e-9);
	const [width, height, slots] = [84, 18, Math.max(values.length, 30)];
	const points = values.map((value, i) => `${(((slots - values.length + i) * width) / (slots - 1)).toFixed(1)},${(height - 1 - (value / max) * (height - 3)).toFixed(1)}`);
	return h("svg", { class: "chart", viewBox: `0 0 ${width} ${height}`, "aria-hidden": "true" },
		points.length > 1 && h("polyline", { points: points.join(" ") }));
}

// resourceLinks links to the resources that a problem or an event concerns.
function resourceLinks(model, about) {
	const named = about.slice(0, maxLinks).map((resource) => {
		const [kind, id] = resource.split("/");
		const name = {
			nodes: () => model.byNode.get(id)?.label,
			groups: () => model.groups.find((group) => group.id === id)?.name,
			streams: () => model.streams.find((stream) => stream.id === id)?.name,
			functions: () => model.functions.find((fn) => fn.id === id)?.name,
		}[kind]?.();
		return name && link(resource, name, { key: resource, class: "thing" });
	});
	return h("p", { class: "things" }, named, about.length > maxLinks && h("span", { class: "faint" }, `and ${number(about.length - maxLinks)} more`));
}

/**
 * deadLetterLinks links to the dead letters of the queues and logs that a problem concerns.
 * @param {import("./model.js").Model} model
 * @param {string[]} about
 */
function deadLetterLinks(model, about) {
	return h("span", { class: "things" }, model.collections.filter((group) => about.includes(`groups/${group.id}`)).slice(0, maxLinks).map((group) => {
		const { kind, name } = group.collection;
		return kind === "queue" ? link(`${viewOf(group)}?state=failed`, `Failed jobs of ${name}`, { class: "thing" }) : link(viewOf(group), `Consumers of ${name}`, { class: "thing" });
	}));
}

function problem(model, p, whole) {
	return h("li", { key: p.kind + p.about[0] + p.text.split(" ")[0], class: `problem ${p.level}` },
		mark(p.level),
		h("div", null,
			h("h3", null, p.about.length > 0 ? link(p.about[0], model.sentence(p.text)) : model.sentence(p.text)),
			p.why && h("p", { class: "why" }, `${model.sentence(p.why)}${/[.!?]$/.test(p.why) ? "" : "."}`),
			p.details && h("details", { key: "details" }, h("summary", null, "Details"), p.details.map((line) => h("p", null, line))),
			whole && p.about.length > 1 && resourceLinks(model, p.about)),
		h("p", { class: "todo" }, h("b", null, "What to do"), h("span", null, p.todo), p.code === "dead-letters" && deadLetterLinks(model, p.about)),
		h("time", { datetime: p.since, title: `since ${time(p.since)}` }, span(model.at - Date.parse(p.since))));
}

export function problems(model, list, whole) {
	return h("ul", { class: "problems" }, list.map((p) => problem(model, p, whole)));
}

const diamond = h("span", { class: "mark leader" }, h("svg", { viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: "M8 2 14 8 8 14 2 8Z" })));

export function events(model, list, whole) {
	if (list.length === 0) {
		return emptyState("No events since the server started monitoring.");
	}
	return h("ol", { class: whole ? "events whole" : "events" }, list.map((event) => h("li", { key: event.n, class: event.level },
		h("time", { datetime: event.at }, time(event.at)),
		event.kind === "leader" ? diamond : mark(event.level),
		h("div", null, h("p", { class: "what" }, model.sentence(event.text)), event.why && h("p", { class: "why" }, model.sentence(event.why)),
			whole && event.todo && h("p", { class: "todo" }, h("b", null, "What to do"), h("span", null, event.todo)),
			whole && event.about.length > 0 && resourceLinks(model, event.about)))));
}

// facts returns a description list of [name, value] pairs, and omits empty values.
export function facts(list) {
	return h("dl", { class: "facts" }, list.filter(([, value]) => value || value === 0).map(([name, value]) =>
		h("div", { key: name }, h("dt", null, name), h("dd", null, value))));
}

export function since(model, text) {
	return isSet(text) ? span(model.at - Date.parse(text)) : "–";
}

// title returns the heading of a detail view.
export function title(level, name, kind, id, more) {
	return h("div", { class: "title", key: "title" }, mark(level), h("h1", { tabindex: -1 }, name), h("span", { class: "kind" }, kind),
		id && h("code", { class: "id", title: id }, id.slice(0, 10)), more);
}

// problemsPanel shows the problems of one resource. With the style "brief", a phone shows only their headlines, which
// link to the details.
export function problemsPanel(model, resource, style = "") {
	const own = model.about.get(resource) ?? [];
	return own.length > 0 && h("section", { class: `panel bare ${style}`, "aria-label": "Problems" }, problems(model, own, true));
}

export function eventsPanel(model, resource) {
	const own = model.events.filter((event) => event.about.includes(resource)).slice(0, 30);
	return panel("Events", own.length > 0 ? events(model, own) : emptyState("None."));
}
