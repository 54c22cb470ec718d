// Runs the user's actions. Every control that writes goes through act or confirm, which run one action at a time and
// display its result.

import { Conflict } from "./api-client.js";
import { dismiss, isAsking, showQuestion } from "./dialog.js";
import { h } from "./dom.js";
import { restoreFocus } from "./keys.js";
import { button, failure } from "./rows.js";

/** @import {ApiClient} from "./api-client.js" */
/** @import {Question} from "./dialog.js" */

const doubleClickTime = 500; // in milliseconds; the default of Windows and macOS
const doubleClickDistance = 10; // in pixels

/** @type {MouseEvent | undefined} the previous click, if it was on a control that writes or in the dialog */
let firstClick;

// The second click of a double click is dropped wherever it lands. The first one may already have put another row or
// the dialog under the pointer.
for (const type of ["mousedown", "click"]) {
	addEventListener(type, (/** @type {MouseEvent} */ event) => {
		if (event.detail === 0) { // The keyboard has caused the click.
			return;
		}
		if (firstClick && (event.detail > 1 || isNear(firstClick, event))) {
			event.preventDefault();
			event.stopPropagation();
		} else if (type === "click") {
			firstClick = /** @type {Element} */ (event.target).closest("[data-writes], dialog button") ? event : undefined;
		}
	}, true);
}

// A key that is held down must not repeat an action either.
addEventListener("keydown", (event) => {
	if (event.repeat && event.key === "Enter" && !event.shiftKey) {
		event.preventDefault();
		event.stopPropagation();
	}
}, true);

/**
 * isNear reports whether two clicks are close in time and place. Not every device counts the clicks of a double click.
 * @param {MouseEvent} a
 * @param {MouseEvent} b
 */
function isNear(a, b) {
	return b.timeStamp - a.timeStamp < doubleClickTime && Math.hypot(b.clientX - a.clientX, b.clientY - a.clientY) < doubleClickDistance;
}

/**
 * control returns a button that starts an action. It is disabled while an action is in progress, but keeps the focus.
 * @param {ApiClient} s
 * @param {string} label
 * @param {(() => unknown) | undefined} onclick is undefined for the button that submits a form
 * @param {object} [attributes]
 */
export function control(s, label, onclick, attributes) {
	return button(label, onclick, { type: onclick ? "button" : "submit", "data-writes": true, "aria-disabled": s.busy && "true", ...attributes });
}

/**
 * act runs an action unless another one is in progress, and reports whether it has succeeded.
 * @param {ApiClient} s
 * @param {() => Promise<string | void>} run returns the report for the user. The view is then read again.
 * @param {(error: Error) => void} [onError] displays an error in another place than the outcome
 */
export async function act(s, run, onError = (error) => { s.outcome = error; }) {
	if (s.busy) {
		return false;
	}
	s.busy = true;
	s.outcome = undefined;
	s.refresh();
	try {
		const report = await run();
		if (report) {
			await s.read();
			s.outcome = report;
		}
		return true;
	} catch (error) {
		if (error instanceof Conflict) {
			if (s.attempt?.uncertain) {
				error.message += " An earlier write got no response, and may have caused this.";
			}
			await s.read();
		}
		onError(error);
		s.outcome = s.closed ? error : s.outcome; // The place of onError is no longer shown.
		return false;
	} finally {
		s.busy = false;
		s.refresh();
		restoreFocus();
	}
}

/**
 * confirm asks before it runs an action. The dialog stays open until the action has ended, and displays its errors. If
 * write throws a Conflict with a new state, the dialog asks again about that state.
 * @template State
 * @param {ApiClient} s
 * @param {object} action
 * @param {State} [action.seen] what the action applies to
 * @param {() => Promise<State>} [action.read] reads that state before the dialog opens
 * @param {(input: string) => Promise<State>} [action.preview] reads that state for the input of the question's field.
 *     The user submits the dialog once to see the state, and once more to confirm.
 * @param {(seen: State) => Question} action.question
 * @param {(seen: State) => Promise<string>} action.write returns the report for the user
 */
export async function confirm(s, { seen, read, preview, question, write }) {
	const isReady = await act(s, async () => {
		seen ??= await read?.();
	});
	if (!isReady || s.closed) {
		return;
	}
	/** @type {Error | undefined} */
	let error;
	let finished = false;
	const oninput = () => {
		seen = error = undefined;
		draw();
	};
	const onError = (e) => {
		finished = !isAsking() || (e instanceof Conflict && e.now === undefined);
		if (finished) {
			s.outcome = e;
		} else {
			[error, seen] = [e, e.now ?? seen];
		}
	};
	const onsubmit = async (input) => {
		error = undefined;
		const running = act(s, async () => {
			if (preview && seen === undefined) {
				seen = await preview(input);
				return undefined;
			}
			const report = await write(seen);
			finished = true;
			return report;
		}, onError);
		draw();
		await running;
		if (s.closed) { // The dialog may now belong to another view.
			return;
		}
		if (finished) {
			dismiss();
			restoreFocus();
		} else if (isAsking()) {
			draw(preview && seen === undefined ? "input" : "button");
		}
	};
	// Unless input is missing, Cancel gets the focus, so that a repeated Enter confirms nothing.
	const draw = (focus) => showQuestion(question(seen), { busy: s.busy, message: failure(error), focus, oninput, onsubmit });
	draw(preview ? "input" : "button");
}

/**
 * outcome displays the progress or the result of the latest action, at a fixed place in the window.
 * @param {ApiClient} s
 */
export function outcome(s) {
	const close = () => {
		s.outcome = undefined;
		s.refresh();
	};
	return h("div", { class: "outcome", key: "outcome", role: "status" }, s.busy ? h("p", null, "Waiting for the server…")
		: s.outcome && [s.closed && h("p", null, `${s.name}:`), s.outcome instanceof Error ? failure(s.outcome) : h("p", null, s.outcome),
			button("×", close, { "aria-label": "Close the message" })]);
}

/**
 * addForm returns the form that adds an element. It has a field for each given label, and keeps its input until the
 * element was added.
 * @param {ApiClient} s
 * @param {{key?: string | false, value?: string | false, action: string}} labels
 * @param {(key: string, value: string) => Promise<string>} add returns the report for the user
 */
export function addForm(s, labels, add) {
	const { drafts } = s;
	const submit = async (event) => {
		event.preventDefault();
		const { key, value } = event.target.elements;
		Object.assign(drafts, { key: key?.value, value: value?.value, typedAhead: false });
		if (await act(s, () => add(drafts.key, drafts.value))) {
			drafts.key = drafts.value = "";
			s.outcome += drafts.typedAhead ? " What you typed in the meantime was ignored." : "";
			s.refresh();
		}
	};
	// The field drops characters during an action. If it kept the focus, it would accept the rest of that value afterwards.
	const onkeydown = (event) => {
		drafts.typedAhead = s.busy && event.key.length === 1 && !event.ctrlKey && !event.metaKey;
		if (drafts.typedAhead) {
			event.target.blur();
		}
	};
	const field = (name, label) => h("input", {
		name, placeholder: labels[name], "aria-label": label, required: true, readonly: s.busy, autocomplete: "off",
		value: drafts[name], onkeydown, oninput: (event) => { drafts[name] = event.target.value; },
	});
	return h("form", { key: "add", class: "add", onsubmit: submit },
		labels.key && field("key", labels.key), labels.value && field("value", `${labels.value}, JSON or a string`), control(s, labels.action, undefined));
}
