// Fetches the state of the network as server-sent events. It falls back to polling if a proxy blocks event streams, and
// in hidden tabs, because browsers allow only a few connections to one server.

import { time, withoutPackages } from "./format.js";
import { endSession, hasEnded, requiresLogin, showSession } from "./session.js";

const idleTimeout = 5000; // ms without a state on an open stream
const pollInterval = 1000;
const hiddenPollInterval = 10000; // in a hidden tab
const maxBackoff = 10000;
const maxEvents = 500; // the server's limit

// follow calls onState with each state, and onLost whenever the connection fails, with what the server does, such as
// "does not respond". It returns when the session has ended.
//
// A stream that breaks is reopened before falling back to polling, because proxies close long-lived streams.
export async function follow(onState, onLost) {
	let backoff = 500;
	while (!hasEnded()) {
		let received = false;
		const hidden = document.hidden;
		const accept = (state) => {
			received = true;
			backoff = 500;
			if (!hasEnded()) {
				showSession();
				mergeEvents(state);
				onState(state);
			}
		};
		let reason = hidden ? undefined : await stream(accept);
		if (!received) {
			reason = await poll(accept);
		}
		if (reason && !hasEnded()) {
			onLost(reason);
		}
		if (received && !reason && hidden !== document.hidden) {
			continue;
		}
		await wait(backoff);
		backoff = Math.min(backoff * 1.5, maxBackoff);
	}
}

// The fields that contain messages. Names and other user data are left unchanged.
const messages = new Set(["text", "why", "details", "reason", "problem", "notes"]);

// parseState parses a response and converts the UTC times in its messages to the browser's time zone.
function parseState(text) {
	return JSON.parse(text, text.includes(" UTC") ? (field, value) => (messages.has(field) ? localTimes(value) : value) : undefined);
}

function localTimes(value) {
	if (Array.isArray(value)) {
		return value.map(localTimes);
	}
	return typeof value === "string" ? value.replace(/(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d) UTC/g, (_, day, clock) => time(`${day}T${clock}Z`)) : value;
}

// wait resolves after ms, or earlier if the tab's visibility changes.
function wait(ms) {
	return new Promise((resolve) => {
		const finish = () => {
			clearTimeout(timer);
			removeEventListener("visibilitychange", finish);
			resolve(undefined);
		};
		const timer = setTimeout(finish, ms);
		addEventListener("visibilitychange", finish);
	});
}

// stream resolves when the stream closes or the tab is hidden. After a timeout, it resolves with the reason.
function stream(accept) {
	return new Promise((resolve) => {
		const source = new EventSource("api/follow?of=status&brief");
		let timer;
		const finish = (reason) => {
			clearTimeout(timer);
			removeEventListener("visibilitychange", hide);
			source.close();
			resolve(reason);
		};
		const hide = () => document.hidden && finish();
		addEventListener("visibilitychange", hide);
		const wait = () => {
			clearTimeout(timer);
			timer = setTimeout(() => finish("has stopped sending updates"), idleTimeout);
		};
		wait();
		source.onmessage = (event) => {
			const message = parseState(event.data);
			if (message.of === "status" && message.value) {
				wait();
				accept(message.value);
			}
		};
		source.onerror = () => finish();
	});
}

// poll resolves with the reason when a request fails, or without one when a hidden tab becomes visible or the
// session ends.
async function poll(accept) {
	const hidden = document.hidden;
	for (;;) {
		let response, state;
		try {
			response = await fetch("api/status?brief", { redirect: "manual", signal: AbortSignal.timeout(idleTimeout) });
			state = response.ok && parseState(await response.text());
		} catch {
			return "does not respond";
		}
		if (requiresLogin(response)) {
			endSession();
			return undefined;
		}
		if (response.status === 429) {
			return "is rate limiting requests";
		}
		if (!response.ok) {
			return `responded with status ${response.status}${await causeOf(response)}`;
		}
		accept(state);
		await wait(document.hidden ? hiddenPollInterval : pollInterval);
		if (hidden && !document.hidden) {
			return undefined;
		}
	}
}

/**
 * causeOf returns the message of an error response in parentheses, or "" if it has none, as in the response of a proxy.
 * @param {Response} response
 */
async function causeOf(response) {
	const message = (await response.json().catch(() => undefined))?.message;
	return typeof message === "string" ? ` (${localTimes(withoutPackages(message))})` : "";
}

let knownEvents = []; // newest first
let missing = false; // older events have not been fetched
let fetching = false;

// mergeEvents completes the events of a state. Each state includes only the latest events; older events are fetched
// once.
function mergeEvents(state) {
	const oldest = state.events.at(-1);
	const at = knownEvents.findIndex((event) => event.n === oldest?.n && event.at === oldest.at);
	if (at < 0) { // This is the first state, the server has changed, or many events were missed.
		knownEvents = [];
		missing = oldest?.n > 1 && state.events.length < maxEvents;
	}
	knownEvents = [...state.events, ...knownEvents.slice(at + 1)].slice(0, maxEvents);
	state.events = knownEvents;
	if (missing && !fetching) {
		fetching = true;
		fetchOlderEvents().finally(() => {
			fetching = false;
		});
	}
}

async function fetchOlderEvents() {
	try {
		const response = await fetch("api/status");
		if (response.ok) {
			knownEvents = parseState(await response.text()).events;
			missing = false;
		}
	} catch {
		// The next state triggers a retry.
	}
}
