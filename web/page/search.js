// The search box, which finds nodes, groups, streams, functions and collections by name, address or ID.

import { h, render } from "./dom.js";
import { focusHeading } from "./keys.js";
import { nameOf, viewOf } from "./model.js";

const maxResults = 12;

export function search(container, model) {
	let selected = 0;
	let found = [];
	let isSearching = false;
	const open = () => found.length > 0;

	const draw = () => {
		render(container,
			h("input", {
				type: "search", id: "find", role: "combobox", placeholder: "Search", "aria-label": "Search the network, key /", autocomplete: "off",
				"aria-expanded": String(open()), "aria-controls": "found", "aria-activedescendant": open() ? `found-${selected}` : null, oninput: update, onkeydown: onKeyDown, onblur: close, onfocus: update,
			}),
			h("kbd", { "aria-hidden": "true" }, "/"),
			h("ul", { id: "found", role: "listbox", "aria-label": "Results", hidden: !open() }, found.map((x, i) =>
				h("li", { key: x.to, id: `found-${i}`, role: "option", "aria-selected": String(i === selected), onmousedown: (event) => select(event, x) },
					h("span", null, x.name), h("span", { class: "faint" }, x.kind)))),
			h("div", { id: "not-found", role: "status" }, isSearching && !open() &&
				[h("p", null, "No results"), h("p", { class: "faint" }, "Keys and values are not searched. To find a key, open its collection.")]));
	};
	const input = () => container.querySelector("input");

	function update() {
		const words = input().value.toLowerCase().split(/\s+/).filter(Boolean);
		selected = 0;
		isSearching = words.length > 0 && Boolean(model());
		found = !isSearching ? [] : candidates(model()).filter((x) => words.every((word) => x.text.toLowerCase().includes(word))).slice(0, maxResults);
		draw();
	}
	function close() {
		found = [];
		isSearching = false;
		draw();
	}
	function select(event, x) {
		event.preventDefault();
		input().value = "";
		input().blur();
		focusHeading(); // The view may already be the result.
		location.hash = `#/${x.to}`;
	}
	function onKeyDown(event) {
		if (event.key === "Escape") {
			input().value = "";
			close();
		} else if (event.key === "Enter" && open()) {
			select(event, found[selected]);
		} else if ((event.key === "ArrowDown" || event.key === "ArrowUp") && open()) {
			event.preventDefault();
			selected = (selected + (event.key === "ArrowDown" ? 1 : found.length - 1)) % found.length;
			draw();
		}
	}

	addEventListener("keydown", (event) => {
		if (event.key === "/" && !event.ctrlKey && !event.metaKey && !document.activeElement?.matches("input, textarea, select")) {
			event.preventDefault();
			input().focus();
		}
	});
	draw();
}

function candidates(model) {
	return [
		...model.nodes.map((n) => ({ to: `nodes/${n.id}`, kind: "node", name: n.label, text: `${n.label} ${n.id} ${n.addrs.join(" ")} ${n.tags.join(" ")}` })),
		...model.collections.map((g) => ({ to: viewOf(g), kind: g.collection.kind, name: g.collection.name, text: `${g.name} ${g.id}` })),
		...model.groups.map((g) => ({ to: `groups/${g.id}`, kind: "group", name: nameOf(g), text: `${g.name ?? ""} ${g.id}` })),
		...model.streams.map((s) => ({ to: `streams/${s.id}`, kind: "stream", name: s.name, text: `${s.name} ${s.id}` })),
		...model.functions.map((f) => ({ to: `functions/${f.id}`, kind: "function", name: f.name, text: `${f.name} ${f.id}` })),
	];
}
