// Components that the views of elements, jobs and log items share.

import { literal, text } from "./api-client.js";
import { h } from "./dom.js";
import { exactTime, number, time } from "./format.js";
import { focusHeading, restoreFocus } from "./keys.js";
import { facts, table } from "./parts.js";

/** @import {ApiClient, Conflict, Pager} from "./api-client.js" */

const maxPreview = 200;
const maxDetail = 100000; // More characters would slow down the browser.

/**
 * button returns a button. Its accessible name is the label, unless the attributes set another.
 * @param {unknown} label
 * @param {(event: any) => unknown} onclick
 * @param {object} [attributes]
 */
export function button(label, onclick, attributes) {
	return h("button", { type: "button", key: typeof label === "string" ? label : undefined, onclick, ...attributes }, label);
}

/**
 * failure displays an error, with the versions of a conflict.
 * @param {Error & Partial<Conflict> | undefined} error
 */
export function failure(error) {
	return error && h("div", { class: "refused", role: "alert" }, h("p", null, error.message), error.versions && facts(error.versions.map(([label, value]) => [label, inFull(value)])));
}

/**
 * readState displays why a view cannot be read, or that it may be outdated.
 * @param {{error: Error | undefined, stale: boolean}} view
 */
export function readState({ error, stale }) {
	return [stale && h("div", { class: "refused", role: "status" }, h("p", null, "No quorum is reachable, so this data may be stale.")), failure(error)];
}

/**
 * pageButton returns a button that turns the page, and then shows the beginning of its panel with the focus in view.
 * @param {string} label
 * @param {() => Promise<void>} turn
 */
export function pageButton(label, turn) {
	return button(label, async (event) => {
		const { target } = event;
		const panel = target.closest(".panel");
		await turn();
		if (panel.getBoundingClientRect().top < document.getElementById("top").offsetHeight) {
			panel.scrollIntoView();
		}
		const isOutOfView = document.activeElement === target && target.getBoundingClientRect().bottom > innerHeight;
		if (isOutOfView) {
			focusHeading(panel);
		}
		restoreFocus();
	});
}

/**
 * pages returns the buttons that move a pager.
 * @param {ApiClient} s
 * @param {Pager} pager
 */
export function pages(s, pager) {
	const move = (step) => () => {
		step.call(pager);
		return s.read();
	};
	return h("p", { class: "pages", key: "pages" }, pager.before.length > 0 && pageButton("← Previous", move(pager.back)), pager.next && pageButton("Next →", move(pager.forward)));
}

/**
 * actionsColumn returns the table column with the buttons of each row.
 * @param {(row: any) => unknown} cell
 */
export function actionsColumn(cell) {
	return { title: h("span", { class: "unseen" }, "Actions"), class: "num acts", cell };
}

/**
 * preview displays the beginning of a value on one line.
 * @param {unknown} value
 * @param {(value: unknown) => string} [format] is text for a key or a message, which needs no quotes
 */
export function preview(value, format = literal) {
	const all = format(value);
	return all === "" ? h("span", { class: "faint" }, "empty") : h("code", { class: "preview" }, all.slice(0, maxPreview));
}

/**
 * inFull displays a value with its line breaks, or as indented JSON.
 * @param {unknown} value
 * @param {(value: unknown) => string} [format] as for preview
 */
export function inFull(value, format = literal) {
	const all = typeof value === "string" ? format(value) : JSON.stringify(value, null, 2);
	return all !== undefined && [h("pre", { tabindex: 0 }, all.slice(0, maxDetail)),
		all.length > maxDetail && h("p", { class: "faint" }, `These are the first ${number(maxDetail)} of ${number(all.length)} characters.`)];
}

/**
 * timestamp displays a time, and its exact form as a tooltip.
 * @param {string | undefined} at
 */
export function timestamp(at) {
	return at && h("time", { datetime: at, title: exactTime(at) }, time(at));
}

/**
 * expandableTable returns a table in which the user can open one row to see its details.
 * @template Row
 * @param {object} options
 * @param {Row[]} options.rows
 * @param {(row: Row) => string} options.id identifies a row, and is the label of the button that opens it
 * @param {string} options.title the title of the column with that button
 * @param {string | undefined} options.opened the ID of the open row
 * @param {(id: string | undefined) => void} options.open
 * @param {(row: Row) => [string, unknown][]} options.details
 * @param {{title: unknown, class?: string, cell: (row: Row) => unknown}[]} options.columns
 * @param {{title: unknown, class?: string, cell: (row: Row) => unknown}} [options.first] a column before the button
 */
export function expandableTable({ rows, id, title, opened, open, details, columns, first }) {
	const toggle = (row) => button(preview(id(row), text), () => open(id(row) === opened ? undefined : id(row)),
		{ class: "toggle", "aria-expanded": String(id(row) === opened), "aria-label": `Details of ${id(row)}` });
	return h("div", { class: "expandable" }, table(title,
		[first, { title, class: "name", cell: toggle }, ...columns].filter(Boolean).map((column) => ({ ...column, cell: ({ row }) => column.cell(row) })),
		rows.map((row) => ({ key: id(row), row, detail: id(row) === opened && facts(details(row)) }))));
}
