// The job console: the jobs of a queue by state, its schedules, and its throughput.

import { act, addForm, confirm, control } from "./action.js";
import { text } from "./api-client.js";
import { h } from "./dom.js";
import { count, exactTime, number, rate, short, span, time } from "./format.js";
import { restoreFocus } from "./keys.js";
import { emptyState, facts, mark, panel, sparkline } from "./parts.js";
import { countOf, states } from "./queue-client.js";
import { actionsColumn, button, expandableTable, failure, inFull, pageButton, pages, preview, readState, timestamp } from "./rows.js";

/** @import {Job, QueueClient, Schedule} from "./queue-client.js" */

const retryable = ["failed", "delayed"];

/**
 * @param {QueueClient} s
 * @param {{collection: {jobs?: {last_error?: string, last_error_at?: string}}}} group
 * @param {number} now the server's time in milliseconds
 */
export function queueView(s, group, now) {
	if (!s.loaded) {
		return { main: panel("Jobs", failure(s.error) || emptyState("Loading…")) };
	}
	return {
		heading: [s.stats.paused && h("span", { class: "badge" }, "paused"), h("p", { class: "tools" }, s.writable ? pauseButton(s) : h("span", { class: "faint" }, "read only"))],
		top: stateTabs(s),
		main: jobsPanel(s, now),
		side: [
			(s.schedules.length > 0 || s.scheduleError) && panel("Schedules", failure(s.scheduleError), h("ul", { class: "schedules" }, s.schedules.map((x) => schedule(s, x, now)))),
			activityPanel(s, group.collection.jobs),
			policyPanel(s),
			s.mayEnqueue && panel("Enqueue a job", addForm(s, { value: "Payload", action: "Enqueue" }, (_, value) => s.enqueue(value))),
		],
	};
}

/** @param {QueueClient} s */
function pauseButton(s) {
	const pause = () => confirm(s, {
		question: () => ({
			title: ["Pause the queue ", h("code", null, s.name), "?"], action: "Pause",
			text: "Workers get no further jobs until you resume it. Running jobs continue, and producers and schedules still add jobs.",
		}),
		write: () => s.setPaused(true),
	});
	return s.stats.paused ? control(s, "Resume queue", () => act(s, () => s.setPaused(false)), { key: "pause", class: "primary" }) : control(s, "Pause queue", pause, { key: "pause" });
}

/** @param {QueueClient} s */
function stateTabs(s) {
	return h("div", { class: "states", key: "states", role: "group", "aria-label": "Job state" }, Object.entries(states).map(([state, label]) => {
		const n = countOf(s.stats, state);
		return button([h("span", null, state === "failed" && n > 0 && mark("warn"), label), h("b", null, state === "completed" && n === 0 && !s.policy.result_ttl ? "–" : short(n))], () => s.list({ state }),
			{ key: label, "aria-label": label, "aria-description": count(n, "job"), "aria-pressed": String(!s.key && s.state === state) });
	}));
}

/**
 * @param {QueueClient} s
 * @param {number} now
 */
function jobsPanel(s, now) {
	const search = (event) => {
		event.preventDefault();
		s.list({ key: event.target.elements.key.value });
	};
	return h("section", { class: "panel", key: "jobs", "aria-label": "Jobs" },
		h("header", null, h("h2", null, s.key ? "Job" : `${states[s.state]} jobs`), h("div", { class: "tools" }, s.writable && bulkActions(s),
			h("form", { key: "search", onsubmit: search }, h("input", { name: "key", type: "search", value: s.key, placeholder: "Find a key", "aria-label": "Find the job with this key", autocomplete: "off" })))),
		readState(s),
		s.jobs?.length > 0 ? jobTable(s, now) : emptyState(s.jobs ? whyEmpty(s) : !s.error && "Loading…"),
		pages(s, s.pager),
		s.pager.before.length > 0 && h("p", { class: "nothing" }, "Jobs that have arrived or changed their state since the first page may be missing. ",
			pageButton("Start again", () => s.restart())));
}

/** @param {QueueClient} s */
function whyEmpty(s) {
	if (s.key) {
		return "The queue has no job with exactly this key.";
	}
	if (s.state === "completed" && !s.policy.result_ttl) {
		return "The queue does not keep completed jobs. To keep them with their results, set a result TTL in its policy.";
	}
	return s.state ? `No ${s.state} jobs.` : "The queue is empty.";
}

/**
 * bulkActions returns the buttons for the selected jobs or, without a selection, for all jobs in the listed state.
 * @param {QueueClient} s
 */
function bulkActions(s) {
	const chosen = [...s.selected.values()];
	if (chosen.length > 0) {
		const waiting = chosen.filter((job) => retryable.includes(job.state));
		return [
			waiting.length > 0 && control(s, `Retry ${number(waiting.length)}`, () => act(s, () => s.applyTo("retry", waiting))),
			control(s, `Delete ${number(chosen.length)}`, () => remove(s, chosen)),
			button("Deselect", () => {
				s.select(chosen, false);
				restoreFocus();
			}),
		];
	}
	const { state } = s;
	return !s.key && countOf(s.stats, state) > 0 && [
		retryable.includes(state) && control(s, "Retry all", () => applyToAll(s, state, "retry")),
		state !== "taken" && control(s, "Purge all", () => applyToAll(s, state, "purge")),
	];
}

/**
 * @param {QueueClient} s
 * @param {string} state
 * @param {"retry" | "purge"} operation
 */
function applyToAll(s, state, operation) {
	const action = operation === "retry" ? "Retry" : "Purge";
	const purged = { "": "Running jobs are canceled, and no job runs.", completed: "Their results are deleted." }[state] ?? "They never run.";
	const effect = operation === "retry" ? "They become ready now, and their attempts are reset." : `${purged} This cannot be undone.`;
	confirm(s, {
		read: () => s.readBatch(state),
		question: ({ total, stats }) => ({
			title: [`${action} all ${state ? `${state} ` : ""}jobs of `, h("code", null, s.name), "?"], action, destructive: operation === "purge",
			text: `The queue has ${count(total, `${state} job`.trim())}${state ? ", on all pages together" : `: ${
				["ready", "delayed", "taken", "failed"].map((x) => `${number(stats[x])} ${x}`).join(", ")}`}. ${effect}`,
		}),
		write: (batch) => s.applyToBatch(operation, batch),
	});
}

/**
 * @param {QueueClient} s
 * @param {Job[]} jobs
 */
function remove(s, jobs) {
	const running = jobs.filter((job) => job.state === "taken").length;
	confirm(s, {
		question: () => ({
			title: jobs.length === 1 ? ["Delete the job ", h("code", null, text(jobs[0].key).slice(0, 200)), "?"] : `Delete ${count(jobs.length, "job")}?`,
			text: `This deletes ${count(jobs.length, "job")}${running > 0 ? ` and cancels ${count(running, "running handler")}` : ""}. It cannot be undone.`,
			action: "Delete", destructive: true,
		}),
		write: () => s.applyTo("delete", jobs),
	});
}

/**
 * @param {QueueClient} s
 * @param {number} now
 */
function jobTable(s, now) {
	const completed = s.jobs[0].state === "completed"; // Completed jobs are never listed with others.
	const editable = s.writable && !completed;
	const checkbox = (label, jobs) => h("input", {
		type: "checkbox", "aria-label": label, checked: jobs.every((job) => s.selected.has(text(job.key))), onchange: (event) => s.select(jobs, event.target.checked),
	});
	return expandableTable({
		rows: s.jobs, id: (job) => text(job.key), title: "Key", opened: s.opened, details: detailsOf,
		open: (id) => {
			s.opened = id;
			s.refresh();
		},
		first: editable && { title: checkbox("Select all jobs on this page", s.jobs), class: "check", cell: (job) => checkbox(`Select ${text(job.key)}`, [job]) },
		columns: [
			{ title: completed ? "Result" : "Payload", class: "fill wide", cell: (job) => (!completed ? preview(job.value) : job.result !== undefined && preview(job.result)) },
			{ title: "State", class: "fill", cell: (job) => [stateOf(job, now), !completed && job.last_error && h("span", { class: "failure" }, preview(job.last_error, text))] },
			{ title: "Attempts", class: "num wide", cell: (job) => number(job.attempts) },
			!completed && { title: "Age", class: "num wide", cell: (job) => (job.enqueued ? span(now - Date.parse(job.enqueued)) : "–") },
			editable && actionsColumn((job) => [
				retryable.includes(job.state) && control(s, "Retry", () => act(s, () => s.applyTo("retry", [job])), { "aria-label": `Retry ${text(job.key)}` }),
				control(s, "Delete", () => remove(s, [job]), { "aria-label": `Delete ${text(job.key)}` }),
			]),
		],
	});
}

/**
 * @param {Job} job
 * @param {number} now
 */
function stateOf(job, now) {
	switch (job.state) {
		case "taken":
			return job.worker ? `taken by ${job.worker}` : "taken";
		case "delayed":
			return `${job.last_error ? "retry" : "delayed, ready"} in ${span(Date.parse(job.until) - now)}`;
		case "failed":
			return [mark("warn"), `failed after ${count(job.attempts ?? 0, "attempt")}`];
		case "completed":
			return ["completed at ", timestamp(job.finished_at)];
		default:
			return job.state;
	}
}

/**
 * @param {Job} job
 * @returns {[string, unknown][]}
 */
function detailsOf(job) {
	const exact = (at) => at && exactTime(at);
	return [
		["Key", h("code", { class: "value" }, text(job.key))],
		["Payload", inFull(job.value)],
		["Result", inFull(job.result)],
		["Last error", inFull(job.last_error, text)],
		["Traceback", inFull(job.traceback, text)],
		["Attempts", job.attempts ?? 0],
		["Priority", text(job.priority)],
		["Worker", job.worker],
		["Enqueued", exact(job.enqueued)],
		[job.state === "taken" ? "Lease expires" : "Ready at", exact(job.until)],
		["Finished", exact(job.failed_at ?? job.finished_at)],
	];
}

/**
 * @param {QueueClient} s
 * @param {Schedule} x
 * @param {number} now
 */
function schedule(s, x, now) {
	const toggle = x.paused ? "Resume" : "Pause";
	const onDelete = () => confirm(s, {
		seen: x,
		question: () => ({
			title: ["Delete the schedule ", h("code", null, x.name), "?"], text: "It enqueues no further jobs. The jobs that it has enqueued remain.", action: "Delete", destructive: true,
		}),
		write: (seen) => s.changeSchedule(seen, "delete"),
	});
	return h("li", { key: x.name },
		h("div", null, h("h3", null, (x.error || x.skip_reason?.includes("unfinished")) && mark("warn"), x.name, x.paused && h("span", { class: "badge" }, "paused")),
			s.writable && h("p", { class: "acts" },
				control(s, toggle, () => act(s, () => s.changeSchedule(x, x.paused ? "resume" : "pause")), { key: "toggle", "aria-label": `${toggle} the schedule ${x.name}` }),
				control(s, "Delete", onDelete, { "aria-label": `Delete the schedule ${x.name}` }))),
		facts([
			["Ticks", x.cron ? [h("code", null, x.cron), ` in ${x.time_zone || "UTC"}`] : `every ${duration(x.every)}`],
			["Next tick", x.next && [timestamp(x.next), `, in ${span(Date.parse(x.next) - now)}`]],
			["Last tick", timestamp(x.last)],
			["Last job", timestamp(x.last_job)],
			["Skipped because", x.skip_reason],
			["Payload", preview(x.job.value)],
			["Error", x.error],
		]));
}

/**
 * duration removes the zero units from a duration in Go's format, such as 1h0m0s.
 * @param {string} text
 */
function duration(text) {
	return text.replace(/([hm])0s$/, "$1").replace(/h0m$/, "h");
}

/**
 * activityPanel shows the throughput.
 * @param {QueueClient} s
 * @param {{last_error?: string, last_error_at?: string} | undefined} reported by the members
 */
function activityPanel({ stats, rates }, reported) {
	const total = (name) => h("p", { class: "total" }, number(stats[name]), h("span", null, sparkline(rates[name]), ` ${rate(rates[name].at(-1))} / s`));
	return panel("Activity", facts([
		["Oldest ready", stats.ready > 0 ? span(stats.oldest_ready_ms) : "none"],
		["Completed", total("completed")],
		["Failed attempts", total("failed_attempts")],
		["Dropped", stats.dropped > 0 && count(stats.dropped, "dead letter")],
		["Last error", reported?.last_error_at && [h("time", { class: "faint", datetime: reported.last_error_at }, time(reported.last_error_at)), " ", h("code", null, reported.last_error)]],
	]));
}

/** @param {QueueClient} s */
function policyPanel({ policy }) {
	const kept = [policy.failed_ttl && `for ${duration(policy.failed_ttl)}`, policy.max_failed && `up to ${number(policy.max_failed)}`].filter(Boolean).join(", ");
	return panel("Policy", facts([
		["Attempts", policy.max_attempts ? `up to ${number(policy.max_attempts)}` : "no limit in the policy"],
		["Backoff", `${duration(policy.backoff)} to ${duration(policy.max_backoff)}`],
		["Dead letters", kept && `kept ${kept}`],
		["Results", policy.result_ttl ? `kept for ${duration(policy.result_ttl)}` : "not kept"],
	]));
}
