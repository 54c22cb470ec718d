// The function views: call rates, latencies and error rates.

import { h } from "./dom.js";
import { latency, number, rate, short } from "./format.js";
import { chart, emptyState, eventsPanel, facts, link, mark, nodeLink, panel, problemsPanel, table, title } from "./parts.js";

function share(failed, all) {
	return all > 0 ? `${((100 * failed) / all).toFixed(failed > 0 && failed < all / 10 ? 1 : 0)} %` : "–";
}

export function functionTable(model, functions, refresh) {
	return table("functions", [
		{ title: "Function", cell: (f) => [mark(model.level(`functions/${f.id}`)), link(`functions/${f.id}`, f.name)], sort: (f) => f.name },
		{ title: "Served by", class: "num wide", cell: (f) => number(f.servers.length), sort: (f) => f.servers.length, down: true },
		{ title: "p50 latency", class: "num wide", cell: (f) => latency(f.p50), sort: (f) => f.p50, down: true },
		{ title: "p99 latency", class: "num", cell: (f) => latency(f.p99), sort: (f) => f.p99, down: true },
		{ title: "Errors", class: "num wide", cell: (f) => share(f.failRate, f.rate), sort: (f) => f.failRate, down: true },
		{ title: "Calls / s", class: "num trend", cell: (f) => [chart(`functions/${f.id}`), h("span", null, rate(f.rate))], sort: (f) => f.rate, down: true },
	], functions, refresh);
}

export function functionList(model, filter, refresh) {
	return functionTable(model, filter(model.functions, (f) => `${f.name} ${f.id}`), refresh);
}

export function fn(model, id) {
	const f = model.functions.find((x) => x.id === id);
	if (!f) {
		return null;
	}
	const resource = `functions/${id}`;
	const ends = (list) => list.map((end, i) => ({ ...end, key: `${end.node} ${i}` }));
	const columns = [
		{ title: "Node", cell: (end) => nodeLink(model, end.node), sort: (end) => model.label(end.node) },
		{ title: "Calls / s", class: "num", cell: (end) => rate(end.rate) },
		{ title: "p50 latency", class: "num wide", cell: (end) => latency(end.p50_ms) },
		{ title: "p99 latency", class: "num", cell: (end) => latency(end.p99_ms) },
		{ title: "Failed", class: "num", cell: (end) => number(end.failed) },
	];
	return [
		title(model.level(resource), f.name, "function", id),
		problemsPanel(model, resource),
		h("div", { class: "columns two" },
			h("div", { class: "column" },
				panel("Servers", f.servers.length === 0 ? emptyState("No node serves this function.") : table("servers", [...columns,
					{ title: "Running", class: "num wide", cell: (end) => short(end.running) },
					{ title: "Waiting", class: "num wide", cell: (end) => short(end.waiting) },
				], ends(f.servers))),
				f.callers.length > 0 && panel("Callers", table("callers", [...columns,
					{ title: "State", class: "wide", cell: (end) => end.reason || "online" },
				], ends(f.callers)))),
			h("div", { class: "column" },
				panel("About", facts([
					["Calls", [chart(resource), ` ${rate(f.rate)} / s`]],
					["Error rate", share(f.failRate, f.rate)],
					["ID", h("code", { class: "full" }, id)],
				])),
				eventsPanel(model, resource))),
	];
}
