// The entry point. It renders the view that the URL selects whenever a new state of the network arrives.

import * as collections from "./collections.js";
import { h, render } from "./dom.js";
import { follow } from "./feed.js";
import { number, time } from "./format.js";
import { fn, functionList } from "./functions.js";
import { group, groupList } from "./groups.js";
import { arrows } from "./keys.js";
import { completeNodes } from "./lastknown.js";
import { Model } from "./model.js";
import { node, nodeList } from "./nodes.js";
import { overview } from "./overview.js";
import { emptyState, events, problems } from "./parts.js";
import { search } from "./search.js";
import { dismissFailure, hasEnded } from "./session.js";
import { stream, streamList } from "./streams.js";

const maxOtherPages = 5; // links in the report of a lost connection

const byId = (id) => document.getElementById(id);
let model;
let lost; // { since, reason } while the server is unreachable
let route = [];
const filters = new Map(); // the filter input of each list

const lists = { // keyed by the name of the model's field
	nodes: { title: "Nodes", show: nodeList, detail: node },
	groups: { title: "Groups", show: groupList, detail: group },
	streams: { title: "Streams", show: streamList, detail: stream },
	functions: { title: "Functions", show: functionList, detail: fn },
	collections: { title: "Collections", show: collections.list, detail: collections.detail },
	queues: { title: "Queues", show: (m, filter) => collections.queueTable(m, filter(m.queues, (g) => g.name), refresh), detail: () => null },
};

function view() {
	const [kind, ...rest] = route;
	if (!kind) {
		return overview(model, Boolean(lost));
	}
	if (kind === "events") {
		return eventList();
	}
	if (kind === "problems") {
		return [heading("Problems", model.problems.length), model.problems.length > 0 ? problems(model, model.problems, true) : emptyState(lost ? "The current problems are unknown." : "No problems.")];
	}
	const list = lists[kind];
	if (!list) {
		return [heading("Page not found"), emptyState(h("a", { href: "#/" }, "Go to the overview"))];
	}
	if (rest.length > 0) {
		return list.detail(model, ...rest, refresh) ?? [heading("Not found"), emptyState(["It has left the network, or the address is wrong. ", h("a", { href: `#/${kind}` }, `All ${kind}`)])];
	}
	const all = model[kind];
	const hasFilter = all.length > 8 || filters.has(kind); // A filter that applies must stay visible if the list shrinks.
	return [heading(list.title, all.length, hasFilter && filterBox(kind)),
		all.length > 0 ? list.show(model, filterBy(kind), refresh) : emptyState(`There are no ${kind} in this network.`)];
}

function heading(title, count, ...more) {
	return h("div", { class: "title", key: `title ${title}` }, h("h1", { tabindex: -1 }, title), count !== undefined && h("span", { class: "kind" }, number(count)), more);
}

function filterBox(kind) {
	return h("input", {
		type: "search", class: "filter", placeholder: "Filter", "aria-label": `Filter ${kind}`, value: filters.get(kind) ?? "",
		oninput: (event) => {
			filters.set(kind, event.target.value);
			refresh();
		},
	});
}

// filterBy returns a function that keeps the rows that contain all words of the filter.
function filterBy(kind) {
	const words = (filters.get(kind) ?? "").toLowerCase().split(/\s+/).filter(Boolean);
	return (list, text) => (words.length === 0 ? list : list.filter((x) => words.every((word) => text(x).toLowerCase().includes(word))));
}

function eventList() {
	const urgent = filters.get("events") === "urgent";
	const choice = (value, text) => h("button", {
		type: "button", "aria-pressed": String(urgent === value),
		onclick: () => {
			filters.set("events", value ? "urgent" : "");
			refresh();
		},
	}, text);
	const shown = model.events.filter((event) => !urgent || event.level !== "info");
	return [heading("Events", shown.length, h("div", { class: "choice", role: "group", "aria-label": "Event level" }, choice(false, "All"), choice(true, "Warnings and problems"))),
		events(model, shown, true)];
}

// refresh renders the current state. In a hidden tab it updates only the problem count in the title.
function refresh() {
	if (!model || hasEnded()) {
		return;
	}
	const problemCount = model.problems.filter((p) => p.level !== "info").length;
	document.title = `${problemCount > 0 ? `(${problemCount}) ` : ""}${model.name} – mosaik`;
	if (document.hidden) {
		return;
	}
	byId("network").textContent = model.name;
	const tabs = [["", "Overview"], ...Object.entries(lists).map(([kind, list]) => [kind, list.title, model[kind].length]), ["events", "Events"]]
		.filter(([kind, , count]) => kind !== "queues" || count > 0);
	const current = route[0] === "collections" && route[1] === "queue" ? "queues" : route[0] ?? "";
	render(byId("nav"), tabs.map(([kind, title, count]) => h("a", { key: kind, href: `#/${kind}`, "aria-current": current === kind ? "page" : null },
		title, count !== undefined && h("span", { class: "count" }, number(count)))));
	render(byId("pulse"), lost ? "" : [h("i", { class: "dot", "aria-hidden": "true" }), h("time", { datetime: model.state.at, title: `Updated at ${time(model.state.at)}` }, time(model.state.at))]);
	render(byId("main"), collections.latestOutcome(), view());
}

function showLost() {
	const banner = byId("lost");
	banner.hidden = !lost;
	document.body.classList.toggle("stale", Boolean(lost));
	const server = model?.byNode.get(model.state.asker)?.label ?? "the server";
	const text = lost ? `No connection since ${time(lost.since)}: ${server} ${lost.reason}. ${model ? `Showing the state from ${time(model.state.at)}. ` : ""}Reconnecting.` : "";
	const others = lost && model ? model.nodes.filter((n) => n.up && n.id !== model.state.asker && isUsableLink(n.http)).slice(0, maxOtherPages) : [];
	render(banner, text, others.length > 0 && [" Other nodes also serve this page:", others.map((n) => [" ", h("a", { href: n.http + location.hash }, n.label)])]);
}

/**
 * isUsableLink reports whether a node's URL can lead this browser to that node. A loopback address cannot, unless the
 * browser runs on the same host.
 * @param {string | undefined} address
 */
function isUsableLink(address) {
	const url = URL.parse(address ?? "");
	const isLocal = ({ hostname }) => /^(localhost|127\..*|0\.0\.0\.0|\[::1?\])$/.test(hostname);
	return ["http:", "https:"].includes(url?.protocol) && (!isLocal(url) || isLocal(location));
}

let lastAnnounced; // number of the latest event announced to screen readers
function announce() {
	const news = model.events.filter((event) => event.n > (lastAnnounced ?? Infinity) && (event.level !== "info" || event.kind === "leader"));
	lastAnnounced = model.events[0]?.n ?? lastAnnounced ?? 0;
	if (news.length > 0) {
		byId("news").textContent = news.slice(0, 3).map((event) => event.text).join(". ");
	}
}

let shownLevel;
function updateIcon() {
	const level = ["error", "warn"].find((x) => model.problems.some((p) => p.level === x)) ?? "ok";
	if (level === shownLevel) {
		return;
	}
	shownLevel = level;
	const color = { ok: "%231d8a6b", warn: "%23d08700", error: "%23d03a30" }[level];
	const tile = (x, y, fill) => `<rect x="${x}" y="${y}" width="8" height="8" rx="1.5" fill="${fill}"/>`;
	document.querySelector("link[rel=icon]").setAttribute("href", `data:image/svg+xml,<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 20 20">${tile(1, 1, "%231d8a6b")}${tile(11, 1, color)}${tile(1, 11, "%235fb49c")}${tile(11, 11, "%231d8a6b")}</svg>`);
}

function navigate() {
	if (hasEnded()) {
		return;
	}
	const before = route.join("/");
	route = location.hash.replace(/^#\/?|\?.*/g, "").split("/").filter(Boolean).map((part) => {
		try {
			return decodeURIComponent(part);
		} catch {
			return part;
		}
	});
	collections.leave(route);
	refresh();
	if (model && before !== route.join("/")) {
		scrollTo(0, 0);
		showTab();
		byId("main").querySelector("h1")?.focus({ preventScroll: true });
	}
}

// showTab scrolls the current view's link into view if the navigation overflows.
function showTab() {
	const tab = document.querySelector("nav [aria-current]");
	if (tab) { // scrollIntoView would also scroll the page, because the header lies within its scroll padding.
		const { left, width } = tab.getBoundingClientRect();
		tab.parentElement.scrollBy(left + (width - innerWidth) / 2, 0);
	}
}

function initTheme() {
	const root = document.documentElement;
	const dark = () => (root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches);
	const button = byId("theme");
	const label = () => {
		const other = dark() ? "light" : "dark";
		button.title = `Use ${other} colors`;
		button.setAttribute("aria-label", button.title);
	};
	button.onclick = () => {
		root.dataset.theme = dark() ? "light" : "dark";
		try {
			localStorage.setItem("mosaik-theme", root.dataset.theme);
		} catch {
			// Without storage, the choice lasts until the page is closed.
		}
		label();
	};
	matchMedia("(prefers-color-scheme: dark)").onchange = label;
	label();
}

byId("skip").onclick = (event) => {
	event.preventDefault();
	byId("main").focus();
};
addEventListener("hashchange", navigate);
addEventListener("visibilitychange", refresh);
addEventListener("resize", () => showTab());
new ResizeObserver(([bar]) => document.documentElement.style.setProperty("--bar-height", `${bar.contentRect.height}px`)).observe(byId("bar"));
initTheme();
arrows(byId("main"));
search(byId("search"), () => model);
navigate();
follow((state) => {
	completeNodes(state.nodes);
	model = new Model(state);
	if (lost) {
		lost = undefined;
		showLost();
		dismissFailure();
	}
	refresh();
	announce();
	updateIcon();
}, (reason) => {
	lost = { since: lost?.since ?? new Date().toISOString(), reason };
	showLost();
	refresh();
});
