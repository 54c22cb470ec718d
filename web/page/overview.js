// The overview: problems, nodes, groups, storage, queues, streams, functions and recent events.

import { queueTable } from "./collections.js";
import { h } from "./dom.js";
import { count } from "./format.js";
import { functionTable } from "./functions.js";
import { groupTable } from "./groups.js";
import { mosaic } from "./nodes.js";
import { emptyState, events, link, linkedPanel, mark, problems } from "./parts.js";
import { storagePanel } from "./storage.js";
import { streamTable } from "./streams.js";

const limits = { problems: 5, rows: 12, events: 25 };

/**
 * @param {import("./model.js").Model} model
 * @param {boolean} isOutdated is set while the server sends no states
 */
export function overview(model, isOutdated) {
	return [
		healthSummary(model, isOutdated),
		h("div", { class: "columns" },
			h("div", { class: "column" },
				linkedPanel("Nodes", "nodes", nodeSummary(model), mosaic(model)),
				model.groups.length > 0 && linkedPanel("Groups", "groups", rest(model.groups), groupTable(model, model.groups.slice(0, limits.rows))),
				storagePanel(model)),
			model.queues.length + model.streams.length + model.functions.length > 0 && h("div", { class: "column" },
				model.queues.length > 0 && linkedPanel("Queues", "queues", rest(model.queues), queueTable(model, model.queues.slice(0, limits.rows))),
				model.streams.length > 0 && linkedPanel("Streams", "streams", rest(model.streams), streamTable(model, model.streams.slice(0, limits.rows))),
				model.functions.length > 0 && linkedPanel("Functions", "functions", rest(model.functions), functionTable(model, model.functions.slice(0, limits.rows)))),
			h("div", { class: "column side" }, linkedPanel("Events", "events", "", events(model, model.events.slice(0, limits.events))))),
	];
}

function rest(list) {
	return list.length > limits.rows ? `${limits.rows} of ${list.length}` : "";
}

function nodeSummary(model) {
	const down = model.nodes.filter((node) => !node.up && node.asked).length;
	if (down > 0) {
		return `${model.nodes.length - down} of ${model.nodes.length} up`;
	}
	// A group that has removed a lost voter no longer names it.
	const missing = Math.max(0, ...model.groups.filter((g) => !g.replaced).map((g) => (g.voters_expected ?? 0) - g.voters));
	return missing > 0 ? `${model.nodes.length} up, ${count(missing, "voter")} missing` : `all ${model.nodes.length} up`;
}

function healthSummary(model, isOutdated) {
	const serious = model.problems.filter((p) => p.level !== "info");
	const errors = serious.filter((p) => p.level === "error").length;
	const what = [count(model.nodes.length, "node"), count(model.groups.length, "group"), count(model.streams.length, "stream"), count(model.functions.length, "function")];
	if (model.nodes.length === 0) {
		return h("section", { class: "verdict", "aria-label": "State" }, h("h1", { tabindex: -1 }, mark("unknown"), "No nodes found yet"),
			emptyState("Start a program that opens this network, either on this host or with this node's address as a peer."));
	}
	if (serious.length === 0 && isOutdated) {
		return h("section", { class: "verdict", "aria-label": "State" }, h("h1", { tabindex: -1 }, mark("unknown"), "The current state is unknown"));
	}
	if (serious.length === 0) {
		return h("section", { class: "verdict ok", "aria-label": "State" }, h("h1", { tabindex: -1 }, mark("ok"), "No problems"), h("p", { class: "faint" }, what.join(" · ")));
	}
	const parts = [errors > 0 && count(errors, "problem"), serious.length > errors && count(serious.length - errors, "warning")].filter(Boolean);
	return h("section", { class: `verdict ${errors > 0 ? "error" : "warn"}`, "aria-label": "State" },
		h("h1", { tabindex: -1 }, mark(errors > 0 ? "error" : "warn"), parts.join(", ")),
		h("p", { class: "faint" }, what.join(" · ")),
		problems(model, serious.slice(0, limits.problems)),
		serious.length > limits.problems && h("p", { class: "all" }, link("problems", `All ${serious.length}`)));
}
