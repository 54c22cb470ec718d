// The modal dialog that asks for a confirmation or for input.

import { h, render } from "./dom.js";

/**
 * @typedef {object} Question
 * @property {unknown} title
 * @property {unknown} text states the effect of the action
 * @property {unknown} [detail] appears below the text
 * @property {string} action the label of the button that confirms
 * @property {boolean} [destructive]
 * @property {{label: string, value: string, hint: string}} [field]
 */

// element returns null after the session has ended.
function element() {
	return /** @type {HTMLDialogElement} */ (document.getElementById("dialog"));
}

/**
 * showQuestion opens the dialog, or updates it if it is open.
 * @param {Question} question
 * @param {object} state
 * @param {boolean} state.busy disables the dialog
 * @param {unknown} state.message
 * @param {"input" | "button"} [state.focus] moves the focus to the field or to Cancel
 * @param {() => void} state.oninput
 * @param {(input: string | undefined) => void} state.onsubmit
 */
export function showQuestion({ title, text, detail, action, destructive, field }, { busy, message, focus, oninput, onsubmit }) {
	const dialog = element();
	const submit = (event) => {
		event.preventDefault();
		if (!busy) {
			onsubmit(dialog.querySelector("input")?.value);
		}
	};
	if (!dialog.open) {
		render(dialog); // discards the input of the previous question
	}
	render(dialog, h("form", { onsubmit: submit },
		h("h2", { id: "question" }, title),
		field && h("label", null, field.label,
			h("input", { value: field.value, readonly: busy, autocomplete: "off", spellcheck: "false", oninput }), h("small", { class: "faint" }, field.hint)),
		h("div", { "aria-live": "polite" }, h("p", null, text), detail),
		message,
		h("p", { class: "tools", key: "tools" },
			h("button", { type: "button", "aria-disabled": busy && "true", onclick: () => busy || dismiss() }, "Cancel"),
			h("button", { class: destructive ? "danger" : "primary", "aria-disabled": busy && "true" }, action))));
	dialog.oncancel = () => !busy; // A write that was sent cannot be canceled.
	if (!dialog.open) {
		dialog.showModal();
	}
	if (focus === "input") {
		dialog.querySelector("input").select();
	}
	if (focus) {
		dialog.querySelector(focus).focus();
	}
}

export function isAsking() {
	return Boolean(element()?.open);
}

// dismiss closes the dialog.
export function dismiss() {
	const dialog = element();
	if (dialog) {
		dialog.close();
		render(dialog);
	}
}
