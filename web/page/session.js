// The browser's session: which access the page has, signing out, and what happens when the server rejects the token.

import { h, render } from "./dom.js";
import { time } from "./format.js";
import { forgetNodes } from "./lastknown.js";
import { facts } from "./parts.js";

/** @typedef {{read_only: boolean, access?: {scopes: string[], subject?: string, expires?: string, signed_in?: boolean}}} About */

// Tabs share the login cookie, but their open event streams would outlive a sign-out.
const otherTabs = new BroadcastChannel("mosaik-session");
let ended = false;
/** @type {About | undefined} */
let about;

/** showSession shows the page's access in the header, unless it is there already. */
export function showSession() {
	if (!about) {
		readAccess();
	}
}

/** checkSession ends the session if the server no longer accepts this browser. Call it after a response with 401. */
export async function checkSession() {
	if (await readAccess() === 401) { // An application's own access control may have rejected only one request.
		endSession();
	}
}

/** endSession removes all data from the page, and loads it again so that the server shows its login form. */
export async function endSession() {
	if (ended) {
		return;
	}
	ended = true;
	forgetNodes();
	document.title = "mosaik";
	// A new body also removes the elements into which requests in flight would render.
	document.body = document.createElement("body");
	render(document.body, h("main", { class: "login" }, h("h1", null, "mosaik"),
		h("form", { onsubmit: (event) => {
			event.preventDefault();
			location.reload();
		} }, h("p", { role: "alert" }, "The server requires a login."), h("button", null, "Sign in"))));
	const page = await fetch("./", { method: "HEAD", redirect: "manual" }).catch(() => undefined);
	if (page && requiresLogin(page)) { // A server that serves the page but not its data would cause a loop.
		location.reload();
	}
}

/**
 * requiresLogin reports whether a response denies this browser. Only a proxy with its own login redirects the page's requests.
 * @param {Response} response of a request that does not follow redirects
 */
export function requiresLogin(response) {
	return response.status === 401 || response.status === 403 || response.type === "opaqueredirect";
}

/** hasEnded reports whether endSession has replaced the content of the page. */
export function hasEnded() {
	return ended;
}

/**
 * readAccess fetches and shows the access of this browser.
 * @returns {Promise<number | undefined>} the status of the response, if there is one
 */
async function readAccess() {
	try {
		const response = await fetch("api/about");
		if (response.ok) {
			about = await response.json();
			showAccess();
		}
		return response.status;
	} catch {
		return undefined; // The feed reports a lost connection.
	}
}

async function signOut() {
	const response = await fetch("sign-out", { method: "POST" }).catch(() => undefined);
	if (!response?.ok) { // Only the server can delete the cookie.
		showAccess(`You are still signed in, because the server ${response ? `responded with status ${response.status}` : "does not respond"}. Try again, or close the browser.`);
		return;
	}
	otherTabs.postMessage("signed out");
	endSession();
}

/** dismissFailure removes the report that signing out has failed. */
export function dismissFailure() {
	if (about) {
		showAccess();
	}
}

/** @param {string} [failure] why signing out has failed */
function showAccess(failure) {
	if (ended || !about.access) {
		return;
	}
	const { scopes, subject, expires, signed_in: signedIn } = about.access;
	const level = about.read_only ? "Read only" : scopes.includes("admin:*") ? "Full access" : scopes.includes("write:*") ? "Read and write" : "Limited writes";
	const close = () => {
		dismissFailure();
		document.getElementById("sign-out")?.focus();
	};
	render(document.getElementById("access"),
		h("button", { type: "button", class: "holder", popovertarget: "scopes", title: scopes.join(" ") }, subject && h("b", null, `${subject} `), level),
		h("div", { id: "scopes", popover: true }, facts([
			["Access", level],
			["Token of", subject],
			["Scopes", h("ul", { class: "plain" }, scopes.map((scope) => h("li", null, h("code", null, scope))))],
			["Expires", expires && time(expires)],
		])),
		signedIn && h("button", { type: "button", id: "sign-out", onclick: signOut }, "Sign out"),
		failure && h("div", { class: "refused", role: "alert" }, h("p", null, failure),
			h("button", { type: "button", "aria-label": "Close the message", onclick: close }, "×")));
}

otherTabs.onmessage = checkSession;
// Another tab may have changed the token, and the Back button can restore a page from an earlier session.
addEventListener("visibilitychange", () => about && !document.hidden && checkSession());
