// Parses a position in a log as the user types it.

import { exactTime } from "./format.js";

export const positionHint = "An offset, a local time such as 14:30 or 2026-01-02 14:30, “oldest” or “next”";

/**
 * parsePosition returns a position in the syntax of the HTTP API, or undefined if the text is none. A time without a
 * zone is in the browser's time zone, and a time without a date is today.
 * @param {string} typed
 * @returns {string | undefined}
 */
export function parsePosition(typed) {
	const text = typed.normalize("NFKC").replace(/\p{Cf}/gu, "").trim().toLowerCase();
	if (text === "oldest" || text === "next") {
		return text;
	}
	if (/^(\d{1,15}|\d{1,3}([, _]\d{3}){1,4})$/.test(text)) {
		return text.replace(/\D/g, "");
	}
	const match = /^(\d{4}-\d\d-\d\d)?(?:(?:^|t|\s+)(\d\d?)(:\d\d(?::\d\d(?:\.\d+)?)?)\s*(z|utc|[+-]\d\d:\d\d)?)?$/.exec(text);
	if (!match?.[0]) {
		return undefined;
	}
	const [, date, hour = "0", rest = ":00", zone = ""] = match;
	const day = date ?? new Date().toLocaleDateString("sv"); // This locale has the ISO format.
	const at = new Date(`${day}T${hour.padStart(2, "0")}${rest}${/^[zu]/.test(zone) ? "Z" : zone}`);
	const exists = new Date(day).toJSON()?.startsWith(day); // Date turns February 30 into March 2.
	return (exists && at.toJSON()) || undefined;
}

/**
 * checkPosition returns why a text is not a position, or "".
 * @param {string} typed
 */
export function checkPosition(typed) {
	return parsePosition(typed) ? "" : `Enter a position. ${positionHint}.`;
}

/**
 * parseTarget is like parsePosition for the target of a move, and throws an error if the text is none.
 * @param {string} typed
 */
export function parseTarget(typed) {
	const position = parsePosition(typed);
	if (!position) {
		throw new Error(checkPosition(typed));
	}
	// A time without a date, such as 23:59, often means yesterday. The move would skip all items instead.
	if (position.includes("T") && Date.parse(position) > Date.now()) {
		throw new Error(`${exactTime(position).slice(0, 19)} is in the future. Add the date, or enter “next” to skip all items.`);
	}
	return position;
}
