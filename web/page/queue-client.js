// Reads and manages the jobs and schedules of one queue.
//
// The client polls, because the event stream of a queue starts with all its entries and omits the states of the jobs.

import { ApiClient, Pager, query, text } from "./api-client.js";
import { count } from "./format.js";

/**
 * @typedef {{key: unknown, state: string, value?: unknown, priority?: unknown, attempts?: number, worker?: string,
 *     until?: string, enqueued?: string, last_error?: string, traceback?: string, failed_at?: string, finished_at?: string, result?: unknown}} Job
 * @typedef {{managed: boolean, ready: number, delayed: number, taken: number, failed: number, oldest_ready_ms: number,
 *     completed: number, failed_attempts: number, dropped?: number, paused?: boolean, results?: number}} Stats
 * @typedef {{name: string, cron?: string, time_zone?: string, every?: string, job: {value: unknown}, paused?: boolean,
 *     last?: string, next?: string, error?: string, last_job?: string, skip_reason?: string}} Schedule
 */

const pageSize = 50;
const maxSamples = 90; // per rate

export class QueueClient extends ApiClient {
	state = ""; // of the listed jobs; empty for all jobs that are not completed
	key = ""; // of the one job that the user has searched for
	pager = new Pager();
	/** @type {Job[] | undefined} undefined while another listing loads */
	jobs;
	/** @type {Map<string, string>} the states of the selected jobs, by the text of their keys */
	selected = new Map();
	/** @type {Schedule[]} */
	schedules = [];
	/** @type {{completed: number[], failed_attempts: number[]}} per second, oldest first */
	rates = { completed: [], failed_attempts: [] };

	/**
	 * @param {string} kind
	 * @param {string} name
	 * @param {() => void} refresh
	 */
	constructor(kind, name, refresh) {
		super(kind, name, refresh);
		this.read();
		Promise.all([this.allows("POST", "/clear"), this.allows("POST", "")]).then(([writable, mayEnqueue]) => Object.assign(this, { writable, mayEnqueue }));
	}

	async load() {
		const stats = await this.send("GET", "/jobs/stats");
		const [page, policy, schedules] = stats ? await Promise.all([
			this.readJobs(stats.value), this.send("GET", "/jobs/policy"), this.send("GET", "/jobs/schedules", { errorField: "scheduleError" }),
		]) : [];
		return page && policy && { page, stats: stats.value, policy: policy.value, schedules: schedules?.value.schedules };
	}

	/**
	 * @param {Stats} stats
	 * @returns {Promise<{entries: Job[], next?: string, cursor?: string} | undefined>}
	 */
	async readJobs(stats) {
		const page = { limit: pageSize, after: this.pager.after };
		if (this.key) {
			return this.find(this.key);
		}
		if (countOf(stats, this.state) === 0) { // The member would scan the whole queue.
			return { entries: [] };
		}
		const response = await this.send("GET", this.state === "completed" ? `/jobs/completed${query(page)}` : query({ ...page, state: this.state }));
		if (response?.aborted && page.after) { // The cursor would fail on every reload.
			this.pager = new Pager();
			this.notice = "The queue was restored or merged, so the listing starts again.";
			return this.readJobs(stats);
		}
		return response?.value;
	}

	/** @param {string} key */
	async find(key) {
		const status = (await this.send("GET", `/status${query({ key })}`))?.value;
		if (!status || status.state === "unknown") {
			return status && { entries: [] };
		}
		const payload = status.state === "completed" ? {} : await this.send("GET", query({ key }));
		return payload && { entries: [{ ...status, value: payload.value }] };
	}

	accept({ page, stats, policy, schedules }) {
		this.recordRates(stats);
		Object.assign(this, { stats, policy, jobs: page.entries });
		if (schedules) {
			Object.assign(this, { schedules, scheduleError: undefined });
		}
		// A job that has changed its state is no longer what the user has selected.
		this.selected = new Map(this.jobs.map((job) => [text(job.key), job.state]).filter(([id, state]) => this.selected.get(id) === state));
		this.pager.next = page.cursor ?? page.next;
		if (this.jobs.length === 0 && this.pager.before.length > 0) {
			this.pager.back();
			this.scheduleRead(0);
		}
		this.poll();
	}

	/** @param {Stats} stats */
	recordRates(stats) {
		const at = performance.now();
		const seconds = (at - this.sample?.at) / 1000;
		if (seconds < 0.8) {
			return;
		}
		for (const [total, rates] of this.sample ? Object.entries(this.rates) : []) {
			this.rates[total] = [...rates, Math.max(0, stats[total] - this.sample.stats[total]) / seconds].slice(-maxSamples);
		}
		this.sample = { at, stats };
	}

	/** @param {{state?: string, key?: string}} choice of the jobs to list */
	list({ state = "", key = "" }) {
		Object.assign(this, { state, key, pager: new Pager(), jobs: undefined, selected: new Map(), opened: key || undefined });
		this.refresh();
		this.read();
	}

	/**
	 * @param {Job[]} jobs
	 * @param {boolean} selected
	 */
	select(jobs, selected) {
		for (const job of jobs) {
			if (selected) {
				this.selected.set(text(job.key), job.state);
			} else {
				this.selected.delete(text(job.key));
			}
		}
		this.refresh();
	}

	/** @param {Job[]} jobs that are failed or delayed */
	retry(jobs) {
		return this.actOn(jobs, "Retried", ["POST", "/retry"], "/jobs/bulk/retry");
	}

	/**
	 * remove deletes jobs, except those that have changed since the user was asked.
	 * @param {Job[]} jobs
	 */
	async remove(jobs) {
		const current = await this.load();
		if (!current) {
			this.notice = "No job was deleted, because the queue cannot be read.";
			return this.refresh();
		}
		const listed = new Set(current.page.entries.map((job) => JSON.stringify([job.key, job.state, job.enqueued])));
		const unchanged = jobs.filter((job) => listed.has(JSON.stringify([job.key, job.state, job.enqueued])));
		return this.actOn(unchanged, "Deleted", ["DELETE", ""], "/jobs/bulk/delete", jobs.length);
	}

	/**
	 * actOn applies an action to jobs. The route for one job leaves the format of the queue unchanged.
	 * @param {Job[]} jobs
	 * @param {string} verb for the report
	 * @param {[string, string]} single the method and path for one job
	 * @param {string} bulk the path for several jobs
	 * @param {number} wanted the number of jobs that the user has chosen
	 */
	async actOn(jobs, verb, [method, path], bulk, wanted = jobs.length) {
		const report = (n) => (n === wanted ? `${verb} ${count(n, "job")}.` : `${verb} ${n} of ${count(wanted, "job")}. The others have changed in the meantime.`);
		if (jobs.length === 0) {
			this.report = report(0);
			this.refresh();
		} else if (jobs.length === 1) {
			await this.act(method, `${path}?${new URLSearchParams({ key: text(jobs[0].key) })}`, (o) => report(Number(o.ok)));
		} else {
			await this.act("POST", bulk, (o) => report(o.value), JSON.stringify({ keys: jobs.map((job) => job.key) }));
		}
	}

	/** @param {string} state failed or delayed */
	retryAll(state) {
		return this.act("POST", `/jobs/${state}/retry`, (o) => `Retried ${count(o.value, "job")}.`);
	}

	/** @param {string} state is empty for all jobs that are not completed */
	purge(state) {
		return this.act("POST", state ? `/jobs/${state}/purge` : "/clear", (o) => `Purged ${count(o.value, "job")}.`);
	}

	/** @param {boolean} paused */
	setPaused(paused) {
		return this.act("POST", paused ? "/jobs/pause" : "/jobs/resume", () => (paused ? "Paused the queue." : "Resumed the queue."));
	}

	/** @param {string} value */
	enqueue(value) {
		return this.act("POST", "", (o) => `Enqueued the job ${o.key}.`, value);
	}

	/**
	 * @param {string} name
	 * @param {"pause" | "resume" | "delete"} action
	 */
	changeSchedule(name, action) {
		const path = `/jobs/schedules/${encodeURIComponent(name)}`;
		const verb = { pause: "Paused", resume: "Resumed", delete: "Deleted" }[action];
		const report = (o) => (o.ok ? `${verb} the schedule “${name}”.` : `The schedule “${name}” no longer exists.`);
		return action === "delete" ? this.act("DELETE", path, report) : this.act("POST", `${path}/${action}`, report);
	}
}

/**
 * countOf returns the number of jobs that the queue has in a state.
 * @param {Stats} stats
 * @param {string} state is empty for all jobs that are not completed
 * @returns {number}
 */
export function countOf(stats, state) {
	return state === "" ? stats.ready + stats.delayed + stats.taken + stats.failed : (state === "completed" ? stats.results : stats[state]) ?? 0;
}
