// A minimal virtual DOM. Rendering changes only what differs from the previous tree. All strings become text nodes, so
// user data is never interpreted as markup.

const svg = "http://www.w3.org/2000/svg";
const svgTags = new Set(["svg", "g", "path", "rect", "circle", "line", "polyline", "polygon"]);

// h returns a virtual element. Attributes that are null, undefined or false are omitted. "key" identifies a child among
// its siblings when they are reordered. Attributes that start with "on" are event handlers, and "style" is an object.
export function h(tag, attributes, ...children) {
	return { tag, attributes: attributes ?? {}, key: attributes?.key, children: flat(children, []) };
}

function flat(children, out) {
	for (const child of children) {
		if (Array.isArray(child)) {
			flat(child, out);
		} else if (child !== null && child !== undefined && child !== false && child !== "") {
			out.push(typeof child === "object" ? child : String(child));
		}
	}
	return out;
}

// render updates the children of parent to match the given virtual elements.
export function render(parent, ...children) {
	const next = flat(children, []);
	const focused = /** @type {HTMLElement} */ (document.activeElement);
	update(parent, parent.vnodes ?? [], next);
	parent.vnodes = next;
	if (focused !== document.activeElement && focused?.isConnected) {
		focused.focus({ preventScroll: true }); // Moving an element in the DOM blurs it.
	}
}

function update(parent, before, next) {
	if (before.length === next.length && before.every((child, i) => sameKind(child, next[i]))) { // the common case
		let node = parent.firstChild;
		for (let i = 0; i < next.length; i++) {
			const sibling = node.nextSibling;
			patch(node, before[i], next[i]);
			node = sibling;
		}
		return;
	}
	const oldNodes = []; // the DOM nodes that correspond to before
	for (let node = parent.firstChild; node; node = node.nextSibling) {
		oldNodes.push(node);
	}
	const keyed = new Map();
	before.forEach((child, i) => {
		if (child.key !== undefined) {
			keyed.set(child.key, i);
		}
	});
	const used = new Set();
	const matches = next.map((child, i) => {
		const at = child.key !== undefined ? keyed.get(child.key) : i;
		if (at === undefined || at >= before.length || used.has(at) || !sameKind(before[at], child)) {
			return -1;
		}
		used.add(at);
		return at;
	});
	oldNodes.forEach((node, i) => {
		if (!used.has(i)) {
			node.remove();
		}
	});
	let cursor = parent.firstChild;
	next.forEach((child, i) => {
		const at = matches[i];
		let node;
		if (at >= 0) {
			node = oldNodes[at];
			patch(node, before[at], child);
		} else {
			node = create(child);
		}
		if (node === cursor) {
			cursor = cursor.nextSibling;
		} else {
			parent.insertBefore(node, cursor);
		}
	});
}

function sameKind(a, b) {
	return typeof a === "string" ? typeof b === "string" : a.tag === b.tag && a.key === b.key;
}

function create(child) {
	if (typeof child === "string") {
		return document.createTextNode(child);
	}
	const node = svgTags.has(child.tag) ? document.createElementNS(svg, child.tag) : document.createElement(child.tag);
	for (const [name, value] of Object.entries(child.attributes)) {
		set(node, name, undefined, value);
	}
	for (const inner of child.children) {
		node.appendChild(create(inner));
	}
	return node;
}

function patch(node, before, next) {
	if (before === next) {
		return;
	}
	if (typeof next === "string") {
		node.textContent = next; // After the browser has translated the page, node may be an element.
		return;
	}
	for (const name in before.attributes) {
		if (!(name in next.attributes)) {
			set(node, name, before.attributes[name], undefined);
		}
	}
	for (const name in next.attributes) {
		set(node, name, before.attributes[name], next.attributes[name]);
	}
	update(node, before.children, next.children);
}

function set(node, name, before, value) {
	if (name === "key") {
		return;
	}
	if (name.startsWith("on")) {
		node[name] = value ?? null;
		return;
	}
	if (name === "style") {
		for (const property in value ?? {}) {
			if (before?.[property] !== value[property]) {
				node.style.setProperty(property, value[property]);
			}
		}
		return;
	}
	if (before === value) {
		return;
	}
	if (name === "value" || name === "checked") {
		node[name] = value ?? "";
	} else if (value === null || value === undefined || value === false) {
		node.removeAttribute(name);
	} else {
		node.setAttribute(name, value === true ? "" : value);
	}
}
