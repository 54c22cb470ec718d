// Components that the views of elements, jobs and log items share.

import { text } from "./api-client.js";
import { h } from "./dom.js";
import { exactTime, number, time } from "./format.js";
import { facts, table } from "./parts.js";

/** @import {ApiClient, Pager} from "./api-client.js" */

const maxPreview = 200;
const maxDetail = 100000; // More characters would slow down the browser.

/**
 * button returns a button. Its accessible name is the label, unless the attributes set another.
 * @param {unknown} label
 * @param {() => unknown} onclick
 * @param {object} [attributes]
 */
export function button(label, onclick, attributes) {
	return h("button", { type: "button", key: typeof label === "string" ? label : undefined, onclick, ...attributes }, label);
}

/**
 * alert displays an error as a sentence.
 * @param {string | undefined} message
 */
export function alert(message) {
	return message && h("p", { class: "refused", role: "alert" }, `${message.charAt(0).toUpperCase()}${message.slice(1)}${/[.!?]$/.test(message) ? "" : "."}`);
}

/**
 * outcome displays the result of the user's latest action, at a fixed place in the window.
 * @param {ApiClient} s
 */
export function outcome(s) {
	const close = () => {
		s.notice = s.report = undefined;
		s.refresh();
	};
	return h("div", { class: "outcome", key: "outcome", role: "status" },
		(s.notice || s.report) && [h("div", null, s.report && h("p", null, s.report), alert(s.notice)), button("×", close, { "aria-label": "Close the message" })]);
}

/**
 * pages returns the buttons that move a pager.
 * @param {ApiClient} s
 * @param {Pager} pager
 */
export function pages(s, pager) {
	const move = (step) => () => {
		step.call(pager);
		s.read();
	};
	return h("p", { class: "pages" }, pager.before.length > 0 && button("← Previous", move(pager.back)), pager.next && button("Next →", move(pager.forward)));
}

/**
 * actionsColumn returns the table column with the buttons of each row.
 * @param {(row: any) => unknown} cell
 */
export function actionsColumn(cell) {
	return { title: h("span", { class: "unseen" }, "Actions"), class: "num acts", cell };
}

/**
 * addForm returns the form that adds an element. It has a field for each given label.
 * @param {{key?: string | false, value?: string | false, action: string}} labels
 * @param {(key?: string, value?: string) => Promise<boolean>} add reports whether it succeeded
 */
export function addForm(labels, add) {
	const submit = (event) => {
		event.preventDefault();
		const form = event.target;
		add(form.elements.key?.value, form.elements.value?.value).then((ok) => ok && form.reset());
	};
	return h("form", { key: "add", class: "add", onsubmit: submit },
		labels.key && h("input", { name: "key", placeholder: labels.key, "aria-label": labels.key, required: true, autocomplete: "off" }),
		labels.value && h("input", { name: "value", placeholder: labels.value, "aria-label": `${labels.value}, JSON or a string`, required: true, autocomplete: "off" }),
		h("button", null, labels.action));
}

/**
 * preview displays the beginning of a value on one line.
 * @param {unknown} value
 */
export function preview(value) {
	const all = text(value);
	return all === "" ? h("span", { class: "faint" }, "empty") : h("code", { class: "preview" }, all.slice(0, maxPreview));
}

/**
 * inFull displays a value with its line breaks, or as indented JSON.
 * @param {unknown} value
 */
export function inFull(value) {
	const all = typeof value === "string" ? value : JSON.stringify(value, null, 2);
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
	const toggle = (row) => button(preview(id(row)), () => open(id(row) === opened ? undefined : id(row)),
		{ class: "toggle", "aria-expanded": String(id(row) === opened), "aria-label": `Details of ${id(row)}` });
	return h("div", { class: "expandable" }, table(title,
		[first, { title, class: "name", cell: toggle }, ...columns].filter(Boolean).map((column) => ({ ...column, cell: ({ row }) => column.cell(row) })),
		rows.map((row) => ({ key: id(row), row, detail: id(row) === opened && facts(details(row)) }))));
}
