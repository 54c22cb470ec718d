// The modal dialog that asks for a confirmation or for input.

import { h, render } from "./dom.js";

/**
 * @typedef {object} Field
 * @property {string} label
 * @property {string} [value]
 * @property {string} [hint]
 * @property {(value: string) => string} [check] returns why a value is invalid, or ""
 */

/**
 * ask opens the dialog. It resolves with the values of the fields, or with undefined if the user cancels.
 * @param {{title: unknown, text?: unknown, action: string, destructive?: boolean, fields?: Field[]}} question
 * @returns {Promise<string[] | undefined>}
 */
export function ask({ title, text, action, destructive, fields = [] }) {
	const dialog = document.getElementById("dialog");
	return new Promise((resolve) => {
		const submit = (event) => {
			event.preventDefault();
			const inputs = [...dialog.querySelectorAll("input")];
			inputs.forEach((input, i) => input.setCustomValidity(fields[i].check?.(input.value) ?? ""));
			if (event.target.reportValidity()) {
				resolve(inputs.map((input) => input.value));
				dismiss();
			}
		};
		render(dialog); // discards the input of the previous question
		render(dialog, h("form", { onsubmit: submit, novalidate: true },
			h("h2", { id: "question" }, title),
			text && h("p", null, text),
			fields.map((field) => h("label", null, field.label,
				h("input", { value: field.value, autocomplete: "off", spellcheck: "false" }),
				field.hint && h("small", { class: "faint" }, field.hint))),
			// Without fields, Cancel has the focus, so that a repeated Enter confirms nothing.
			h("p", { class: "tools" }, h("button", { type: "button", onclick: dismiss }, "Cancel"), h("button", { class: destructive ? "danger" : "primary" }, action))));
		dialog.onclose = () => dialog.open || resolve(undefined); // The event of the previous question may arrive late.
		dialog.showModal();
		dialog.querySelector("input")?.select();
	});
}

// dismiss cancels the open question, if any.
export function dismiss() {
	document.getElementById("dialog").close();
}
