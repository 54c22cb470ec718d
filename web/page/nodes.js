// The node views: tiles, a table, and the details of one node.

import { h } from "./dom.js";
import { count, isSet, latency, number, rate, size, span } from "./format.js";
import { nameOf } from "./model.js";
import { emptyState, eventsPanel, facts, link, mark, nodeLink, panel, problemsPanel, since, table, title } from "./parts.js";
import { leastFree, storePanels } from "./storage.js";

const maxLabeledTiles = 32; // with more nodes, the tiles are too small for labels

export function levelOf(model, node) {
	if (!node.asked) {
		return "unknown";
	}
	const level = model.level(`nodes/${node.id}`);
	return node.up || level !== "ok" ? level : "info";
}

function path(model, node) {
	if (node.relay) {
		return `relay ${model.label(node.relay)}`;
	}
	return node.transport || "–";
}

// mosaic draws each node as a tile. In a large network the tiles have no labels and are grouped by program.
export function mosaic(model) {
	if (model.nodes.length <= maxLabeledTiles) {
		return h("ul", { class: "tiles", "data-list": true }, model.nodes.map((node) => h("li", { key: node.id }, tile(model, node))));
	}
	const programs = Map.groupBy(model.nodes, (node) => node.program);
	return h("div", { class: "crowd" }, [...programs].map(([program, nodes]) => h("section", { key: program },
		h("h3", null, program || "nodes", h("span", { class: "faint" }, ` ${number(nodes.length)}`)),
		h("ul", { "data-list": true }, nodes.map((node, i) => {
			const level = levelOf(model, node);
			const text = describe(model, node);
			return h("li", { key: node.id }, link(`nodes/${node.id}`, h("span", { class: "unseen" }, text),
				{ class: `grain ${level}${node.leads.length > 0 ? " leads" : ""}`, title: text, tabindex: i === 0 ? 0 : -1 }));
		})))),
	h("p", { class: "legend", "aria-hidden": "true" }, key("ok leads", "leads a group"), key("ok", "up"), key("warn", "has a warning"), key("error", "has a problem")));
}

function key(level, text) {
	return h("span", null, h("i", { class: `grain ${level}` }), text);
}

function describe(model, node) {
	const leads = node.leads.length > 0 ? `leads ${names(node.leads)}` : "";
	// Omit values that change constantly, because there are many tiles to update.
	return [node.label, node.up ? leads : node.problem].filter(Boolean).join(", ");
}

function names(groups) {
	return groups.length === 1 ? nameOf(groups[0]) : count(groups.length, "group");
}

function tile(model, node) {
	const level = levelOf(model, node);
	const idle = node.id === model.state.asker ? "serves this page" : "in no group";
	const role = !node.up ? node.problem : node.leads.length > 0 ? `leads ${names(node.leads)}` : node.groups.length > 0 ? `in ${count(node.groups.length, "group")}` : idle;
	return link(`nodes/${node.id}`, [
		h("span", { class: "name" }, mark(level, node.up ? "up" : "not responding"), h("b", null, node.host), node.program && h("span", { class: "program" }, node.program)),
		h("span", { class: "role" }, role),
		(node.up || node.mark) && h("span", { class: "way" }, [node.mark, node.up && (node.id === model.state.asker ? "this node" : `${path(model, node)}${node.rtt_ms ? ` ${latency(node.rtt_ms)}` : ""}`)].filter(Boolean).join(" · ")),
	], { class: `tile ${level}${node.leads.length > 0 ? " leads" : ""}` });
}

export function nodeList(model, filter, refresh) {
	const rows = filter(model.nodes, (node) => `${node.label} ${node.id} ${node.addrs.join(" ")} ${node.tags.join(" ")}`);
	const order = ["error", "warn", "unknown", "info", "ok"];
	return table("nodes", [
		{ title: "Node", cell: (n) => [mark(levelOf(model, n), n.up ? "up" : "not responding"), nodeLink(model, n.id)], sort: (n) => n.label },
		{ title: "State", cell: (n) => (n.up ? "up" : n.problem), sort: (n) => order.indexOf(levelOf(model, n)) },
		{ title: "Path", class: "wide", cell: (n) => (n.id === model.state.asker ? "this node" : path(model, n)), sort: (n) => path(model, n) },
		{ title: "Round trip", class: "num", cell: (n) => latency(n.rtt_ms), sort: (n) => n.rtt_ms ?? 0, down: true },
		{ title: "Uptime", class: "num wide", cell: (n) => (n.up ? since(model, n.started) : "–"), sort: (n) => Date.parse(n.started) },
		{ title: "Leads", class: "num", cell: (n) => number(n.leads.length), sort: (n) => n.leads.length, down: true },
		{ title: "Groups", class: "num wide", cell: (n) => number(n.groups.length), sort: (n) => n.groups.length, down: true },
		{ title: "Peers", class: "num wide", cell: (n) => (n.up ? count(n.known ?? 0, "node") : "–"), sort: (n) => n.known ?? 0 },
		{ title: "Free space", class: "num wide", cell: (n) => (leastFree(n.stores) < Number.MAX_VALUE ? size(leastFree(n.stores)) : "–"), sort: (n) => leastFree(n.stores) },
		{ title: "Version", class: "wide", cell: (n) => n.version ?? "–", sort: (n) => n.version ?? "" },
	], rows, refresh);
}

export function node(model, id) {
	const n = model.byNode.get(id);
	if (!n) {
		return null;
	}
	const resource = `nodes/${id}`;
	const streams = model.state.streams.filter((end) => end.node === id);
	const functions = model.state.functions.filter((end) => end.node === id);
	return [
		title(levelOf(model, n), n.label, n.up ? "node" : "unresponsive node", id),
		problemsPanel(model, resource),
		h("div", { class: "columns two" },
			h("div", { class: "column" },
				panel("Groups", n.groups.length === 0 ? emptyState("This node is not in any group.") : table("node-groups", [
					{ title: "Group", cell: ({ group }) => link(`groups/${group.id}`, nameOf(group)) },
					{ title: "Role", cell: ({ member }) => (member.answered ? member.role : "no response") },
					{ title: "Lag", class: "num", cell: ({ member }) => (member.answered ? number(member.behind) : "–") },
					{ title: "Commands", class: "num wide", cell: ({ member }) => (member.answered ? number(member.applied) : "–") },
				], n.groups.map((row) => ({ ...row, key: row.group.id + row.group.history })))),
				streams.length > 0 && panel("Streams", table("node-streams", [
					{ title: "Stream", cell: (s) => link(`streams/${s.id}`, nameOf(s)) },
					{ title: "Role", cell: (s) => (s.producer ? "producer" : "consumer") },
					{ title: "Items / s", class: "num", cell: (s) => rate(s.rate) },
					{ title: "Waiting", class: "num", cell: (s) => number(s.channels.reduce((sum, c) => sum + c.waiting, 0)) },
				], streams.map((s, i) => ({ ...s, key: s.id + s.producer + i })))),
				functions.length > 0 && panel("Functions", table("node-functions", [
					{ title: "Function", cell: (f) => link(`functions/${f.id}`, nameOf(f)) },
					{ title: "Role", cell: (f) => (f.serves ? "server" : "caller") },
					{ title: "Calls / s", class: "num", cell: (f) => rate(f.rate) },
					{ title: "p50 latency", class: "num wide", cell: (f) => latency(f.p50_ms) },
					{ title: "p99 latency", class: "num", cell: (f) => latency(f.p99_ms) },
				], functions.map((f, i) => ({ ...f, key: f.id + f.serves + i })))),
				panel("Connections", connections(model, n))),
			h("div", { class: "column" },
				panel("About", facts([
					["Uptime", n.up && since(model, n.started)],
					["Last seen", !n.up && isSet(n.seen) && `${since(model, n.seen)} ago`],
					["HTTP", n.http && h("code", null, n.http)],
					["Directory", !n.up && n.stores && h("ul", { class: "plain" }, n.stores.map((store) => h("li", null, h("code", null, store.dir))))],
					["Version", n.version],
					["Peers", n.up && count(n.known ?? 0, "node")],
					["Path from this server", n.up && n.id !== model.state.asker && [path(model, n), " ", latency(n.rtt_ms)]],
					["Reach", n.reach],
					["Tags", n.tags.join(", ")],
					["Addresses", n.addrs.length > 0 && h("ul", { class: "plain" }, n.addrs.map((address) => h("li", null, h("code", null, address))))],
					["ID", h("code", { class: "full" }, n.id)],
				])),
				n.up && storePanels(model, n.stores),
				eventsPanel(model, resource))),
	];
}

function connections(model, n) {
	const all = (n.connections ?? []).filter((c) => model.byNode.has(c.peer));
	if (all.length === 0) {
		return emptyState(n.up ? "This node has no connections to its peers." : "Connections are unknown while the node does not respond.");
	}
	const maxRTT = Math.max(...all.map((c) => c.rtt_ms ?? 0), 1);
	return table("connections", [
		{ title: "To", cell: (c) => nodeLink(model, c.peer) },
		{ title: "Path", cell: (c) => (c.relay ? ["through ", nodeLink(model, c.relay)] : c.transport) },
		{ title: "Round trip", class: "num bar", cell: (c) => [h("i", { style: { width: `${(100 * (c.rtt_ms ?? 0)) / maxRTT}%` } }), h("span", null, latency(c.rtt_ms))] },
		{ title: "Age", class: "num wide", cell: (c) => span(model.at - Date.parse(c.since)) },
	], all.map((c) => ({ ...c, key: c.peer })));
}
