// Formatting of numbers, durations and times.

const whole = new Intl.NumberFormat("en");
const clock = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit" });
const day = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

export function number(n) {
	return whole.format(Math.round(n ?? 0));
}

// short shortens large numbers: 12,345 becomes 12.3k.
export function short(n) {
	for (const [unit, size] of Object.entries({ G: 1e9, M: 1e6, k: 1e4 })) {
		if (n >= size) {
			const part = n / (unit === "k" ? 1e3 : size);
			return (part < 100 ? part.toFixed(1) : Math.round(part)) + unit;
		}
	}
	return number(n);
}

/**
 * size formats a number of bytes with a binary unit.
 * @param {number} bytes
 */
export function size(bytes) {
	const unit = Math.min(4, Math.floor(Math.log2(Math.max(bytes, 1)) / 10));
	return unit === 0 ? `${bytes} B` : `${(bytes / 1024 ** unit).toFixed(1)} ${"KMGT"[unit - 1]}iB`;
}

// rate formats a per-second rate.
export function rate(n) {
	if (!n) {
		return "0";
	}
	return n < 10 ? n.toFixed(1) : short(n);
}

export function count(n, noun) {
	if (n !== 1) {
		noun = /[^aeiou]y$/.test(noun) ? noun.slice(0, -1) + "ies" : noun + "s";
	}
	return `${number(n)} ${noun}`;
}

// span formats a duration in milliseconds with its two largest units.
export function span(ms) {
	let seconds = Math.max(0, Math.round(ms / 1000));
	const parts = [];
	for (const [unit, size] of Object.entries({ d: 86400, h: 3600, m: 60, s: 1 })) {
		if (seconds >= size || (unit === "s" && parts.length === 0)) {
			parts.push(Math.floor(seconds / size) + unit);
			seconds %= size;
		} else if (parts.length > 0) {
			break;
		}
	}
	return parts.slice(0, 2).join(" ");
}

// latency formats a latency in milliseconds.
export function latency(ms) {
	if (!ms) {
		return "–";
	}
	if (ms >= 1000) {
		return (ms / 1000).toFixed(1) + " s";
	}
	return (ms < 10 ? Math.max(ms, 0.1).toFixed(1) : Math.round(ms)) + " ms";
}

const times = new Map(); // caches the results of time, because formatting is slow
let timesOf; // the day for which the cache is valid

// time formats a timestamp, and includes the date unless it is today.
export function time(text) {
	const today = new Date().toDateString();
	if (timesOf !== today || times.size > 2000) {
		times.clear();
		timesOf = today;
	}
	let shown = times.get(text);
	if (!shown) {
		const at = new Date(text);
		shown = (at.toDateString() === today ? "" : day.format(at) + " ") + clock.format(at);
		times.set(text, shown);
	}
	return shown;
}

// isSet reports whether a timestamp is set. Go encodes the zero time as January 1 of the year 1.
export function isSet(text) {
	return Boolean(text) && !text.startsWith("0001-");
}

/**
 * exactTime formats a timestamp in the browser's time zone, with its date and milliseconds.
 * @param {string} text
 */
export function exactTime(text) {
	const at = new Date(text);
	return new Date(at.getTime() - at.getTimezoneOffset() * 60000).toISOString().slice(0, -1).replace("T", " ");
}

// Quoted text comes first, so that a prefix within a key or a value is not matched.
const packagePrefix = /("(?:[^"\\]|\\.)*")|(?<=^|: )(?:backup|codec|collections|discovery|functions|groups|jwt|logstore|mosaik|pebble|streams|tickets|web): /g;

/**
 * withoutPackages removes the names of Go packages from an error message, such as "groups: not applied: codec: …".
 * @param {string} message
 */
export function withoutPackages(message) {
	return message.replace(packagePrefix, "$1");
}
