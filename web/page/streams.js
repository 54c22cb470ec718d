// The stream views: producers, consumers, throughput, and queued and dropped items.

import { h } from "./dom.js";
import { count, number, rate, short } from "./format.js";
import { chart, emptyState, eventsPanel, facts, link, mark, nodeLink, panel, problemsPanel, table, title } from "./parts.js";

export function streamTable(model, streams, refresh) {
	return table("streams", [
		{ title: "Stream", cell: (s) => [mark(model.level(`streams/${s.id}`)), link(`streams/${s.id}`, s.name)], sort: (s) => s.name },
		{ title: "From → to", cell: (s) => `${s.producers.length} → ${s.consumers.length}`, sort: (s) => s.consumers.length, down: true },
		{ title: "Waiting", class: "num wide", cell: (s) => short(s.waiting), sort: (s) => s.waiting, down: true },
		{ title: "Dropped / s", class: "num", cell: (s) => rate(s.dropRate), sort: (s) => s.dropRate, down: true },
		{ title: "Items / s", class: "num trend", cell: (s) => [chart(`streams/${s.id}`), h("span", null, rate(s.rate))], sort: (s) => s.rate, down: true },
	], streams, refresh);
}

export function streamList(model, filter, refresh) {
	return streamTable(model, filter(model.streams, (s) => `${s.name} ${s.id} ${s.ends.map((end) => model.label(end.node)).join(" ")}`), refresh);
}

export function stream(model, id) {
	const s = model.streams.find((x) => x.id === id);
	if (!s) {
		return null;
	}
	const resource = `streams/${id}`;
	const alone = s.ends.filter((end) => end.channels.length === 0);
	return [
		title(model.level(resource), s.name, "stream", id),
		problemsPanel(model, resource),
		h("div", { class: "columns two" },
			h("div", { class: "column" },
				panel("Producers and consumers", s.flows.length === 0 ? emptyState("No producer and consumer are connected.") : table("flows", [
					{ title: "From", cell: (f) => nodeLink(model, f.from), sort: (f) => model.label(f.from) },
					{ title: "To", cell: (f) => nodeLink(model, f.to), sort: (f) => model.label(f.to) },
					{ title: "Items / s", class: "num", cell: (f) => rate(f.rate) },
					{ title: "Waiting", class: "num wide", cell: (f) => number(f.waiting) },
					{ title: "Dropped / s", class: "num", cell: (f) => rate(f.dropRate) },
					{ title: "Dropped", class: "num wide", cell: (f) => number(f.dropped) },
				], s.flows)),
				alone.length > 0 && panel("Not connected", table("alone", [
					{ title: "Node", cell: (end) => nodeLink(model, end.node) },
					{ title: "Role", cell: (end) => (end.producer ? "producer" : "consumer") },
					{ title: "State", cell: (end) => end.reason || "not waiting for a peer" },
				], alone.map((end, i) => ({ ...end, key: `${end.node} ${end.producer} ${i}` }))))),
			h("div", { class: "column" },
				panel("About", facts([
					["Items", [number(s.items), " ", chart(resource), ` ${rate(s.rate)} / s`]],
					["Waiting", number(s.waiting)],
					["Dropped", number(s.dropped)],
					["Producers", count(s.producers.length, "node")],
					["Consumers", count(s.consumers.length, "node")],
					["ID", h("code", { class: "full" }, id)],
				])),
				eventsPanel(model, resource))),
	];
}
