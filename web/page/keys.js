// Keyboard navigation: the arrow keys move between the rows of a table and between neighboring tiles.

const items = "li > a, tr > td:first-child a";
const controls = "button, input, textarea, [tabindex='0']";

/** @type {{control: Element, panel?: Element, body?: HTMLTableSectionElement, index?: number} | undefined} where the focus was last */
let focused;

// restoreFocus keeps the focus near a control that has disappeared: in the row that has taken its place, or else at the
// heading of its panel.
export function restoreFocus() {
	if (!focused || focused.control.isConnected || document.activeElement !== document.body) {
		return;
	}
	const { panel, body, index } = focused;
	const row = body?.isConnected ? body.rows[Math.min(index, body.rows.length - 1)] : undefined;
	// The first control of a row never writes, so a repeated Enter is harmless.
	const control = /** @type {HTMLElement} */ (row?.querySelector(`:is(${controls}):not([data-writes])`));
	if (control) {
		moveFocus(control);
	} else {
		focusHeading(panel);
	}
}

/**
 * focusHeading moves the focus to the heading of a panel or, if the panel is gone, of the view.
 * @param {Element} [panel]
 */
export function focusHeading(panel) {
	const heading = /** @type {HTMLElement} */ ((panel?.isConnected && panel.querySelector("h2")) || document.querySelector("main h1"));
	if (heading) {
		heading.tabIndex = -1;
		moveFocus(heading);
	}
}

/**
 * moveFocus scrolls only for a user of the keyboard, because rows must not move under the pointer.
 * @param {HTMLElement} element
 */
function moveFocus(element) {
	element.focus({ preventScroll: true });
	if (element.matches(":focus-visible")) {
		element.scrollIntoView({ block: "nearest" });
	}
}

export function arrows(within) {
	within.addEventListener("focusin", ({ target }) => {
		const row = target.closest("tbody tr");
		focused = { control: target, panel: target.closest(".panel"), body: row?.parentElement, index: row?.sectionRowIndex };
	});
	within.addEventListener("keydown", moveAmongControls);
	within.addEventListener("keydown", (event) => {
		const list = event.target.closest?.("[data-list]");
		if (!list || event.altKey || event.ctrlKey || event.metaKey || !event.target.matches(items)) {
			return;
		}
		const all = [...list.querySelectorAll(items)];
		const next = choose(all, event.target, event.key);
		if (next) {
			event.preventDefault();
			next.focus();
		}
	});
	within.addEventListener("focusin", (event) => {
		const list = event.target.closest?.("[data-list]");
		if (event.target.getAttribute("tabindex") === "-1" && list && event.target.matches(items)) {
			list.querySelectorAll("a[tabindex='0']").forEach((other) => other.setAttribute("tabindex", "-1"));
			event.target.setAttribute("tabindex", "0"); // Tab returns to this item.
		}
	});
}

/**
 * moveAmongControls handles the keys in a table whose rows have controls instead of links. The arrow keys stay in the
 * column, and Tab leaves the table after the controls of one row.
 * @param {KeyboardEvent & {target: HTMLElement}} event
 */
function moveAmongControls(event) {
	const { target, key } = event;
	const body = target.closest("tbody");
	if (!body || event.altKey || event.ctrlKey || event.metaKey || !target.matches(controls) || target.matches(items)) {
		return;
	}
	const controlsOf = (parent) => [...parent?.querySelectorAll(controls) ?? []];
	const row = target.closest("tr");
	if (key === "Tab") {
		const all = controlsOf(body);
		const next = all[all.indexOf(target) + (event.shiftKey ? -1 : 1)]?.closest("tr");
		const staysInRow = next === row || (event.shiftKey ? row : next)?.matches(".detail");
		if (!staysInRow) {
			all.at(event.shiftKey ? 0 : -1).focus({ preventScroll: true }); // The browser continues from there.
		}
	} else if (!target.closest(".edit, .detail")) { // There, the keys move the caret or scroll.
		const cell = target.closest("td");
		const fromEnd = controlsOf(cell).indexOf(target) - controlsOf(cell).length; // Only some jobs have Retry before Delete.
		const column = [...body.querySelectorAll("tr:not(.detail)")].map((/** @type {HTMLTableRowElement} */ other) =>
			controlsOf(other.cells[cell.cellIndex]).at(fromEnd) ?? controlsOf(other)[0]).filter(Boolean);
		const next = choose(["ArrowLeft", "ArrowRight"].includes(key) ? controlsOf(row) : column, target, key);
		if (next) {
			event.preventDefault();
			next.focus();
		}
	}
}

function choose(all, from, key) {
	const i = all.indexOf(from);
	switch (key) {
		case "Home":
			return all[0];
		case "End":
			return all.at(-1);
		case "ArrowRight":
			return all[i + 1];
		case "ArrowLeft":
			return all[i - 1];
		case "ArrowDown":
		case "ArrowUp":
			return nearestInLine(all, from, key === "ArrowDown" ? 1 : -1);
	}
	return undefined;
}

// nearestInLine returns the nearest element in the next line (direction 1) or the previous line (direction -1).
function nearestInLine(all, from, direction) {
	const origin = from.getBoundingClientRect();
	let best;
	let minDistance = Infinity;
	for (const other of all) {
		const rect = other.getBoundingClientRect();
		const down = (rect.top - origin.top) * direction;
		if (down > 2) {
			const distance = down * 10000 + Math.abs(rect.left - origin.left);
			if (distance < minDistance) {
				[best, minDistance] = [other, distance];
			}
		}
	}
	return best;
}
