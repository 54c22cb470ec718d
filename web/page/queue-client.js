// Reads and manages the jobs of one queue.
//
// The client polls, because the event stream of a queue starts with all its entries and omits the states of the jobs.

import { ApiClient, Pager, query, text } from "./api-client.js";
import { count } from "./format.js";

/**
 * @typedef {{key: unknown, state: string, value?: unknown, priority?: unknown, attempts?: number, worker?: string,
 *     until?: string, enqueued?: string, last_error?: string, failed_at?: string}} Job
 * @typedef {{managed: boolean, ready: number, delayed: number, taken: number, failed: number, oldest_ready_ms: number,
 *     completed: number, failed_attempts: number, dropped?: number}} Stats
 */

const pageSize = 50;
const maxSamples = 90; // per rate

export class QueueClient extends ApiClient {
	state = ""; // of the listed jobs; empty for all jobs
	pager = new Pager();
	/** @type {Job[] | undefined} undefined while another listing loads */
	jobs;
	/** @type {Map<string, string>} the states of the selected jobs, by the text of their keys */
	selected = new Map();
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
		const [page, policy] = stats ? await Promise.all([
			this.readJobs(stats.value), this.send("GET", "/jobs/policy"),
		]) : [];
		return page && policy && { page, stats: stats.value, policy: policy.value };
	}

	/**
	 * @param {Stats} stats
	 * @returns {Promise<{entries: Job[], next?: string} | undefined>}
	 */
	async readJobs(stats) {
		const page = { limit: pageSize, after: this.pager.after };
		if (countOf(stats, this.state) === 0) { // The member would scan the whole queue.
			return { entries: [] };
		}
		return (await this.send("GET", query({ ...page, state: this.state })))?.value;
	}

	accept({ page, stats, policy }) {
		this.recordRates(stats);
		Object.assign(this, { stats, policy, jobs: page.entries });
		// A job that has changed its state is no longer what the user has selected.
		this.selected = new Map(this.jobs.map((job) => [text(job.key), job.state]).filter(([id, state]) => this.selected.get(id) === state));
		this.pager.next = page.next;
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

	/** @param {{state?: string}} choice of the jobs to list */
	list({ state = "" }) {
		Object.assign(this, { state, pager: new Pager(), jobs: undefined, selected: new Map(), opened: undefined });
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
		return this.actOn(jobs, "Retried", ["POST", "/retry"]);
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
		return this.actOn(unchanged, "Deleted", ["DELETE", ""], jobs.length);
	}

	/**
	 * actOn applies an action to jobs.
	 * @param {Job[]} jobs
	 * @param {string} verb for the report
	 * @param {[string, string]} single the method and path for one job
	 * @param {number} wanted the number of jobs that the user has chosen
	 */
	async actOn(jobs, verb, [method, path], wanted = jobs.length) {
		const report = (n) => (n === wanted ? `${verb} ${count(n, "job")}.` : `${verb} ${n} of ${count(wanted, "job")}. The others have changed in the meantime.`);
		let done = 0;
		for (const job of jobs) {
			const response = await this.sendOnce(method, `${path}?${new URLSearchParams({ key: text(job.key) })}`);
			if (!response) {
				break;
			}
			done += Number(response.value.ok);
		}
		this.report = this.notice ? `${verb} ${done} of ${count(wanted, "job")}.` : report(done);
		await this.read();
	}

	/** @param {string} state failed or delayed */
	retryAll(state) {
		return this.act("POST", `/jobs/${state}/retry`, (o) => `Retried ${count(o.value, "job")}.`);
	}

	/** @param {string} state is empty for all jobs */
	purge(state) {
		return this.act("POST", state ? `/jobs/${state}/purge` : "/clear", (o) => `Purged ${count(o.value, "job")}.`);
	}

	/** @param {string} value */
	enqueue(value) {
		return this.act("POST", "", (o) => (o.evicted ? "The queue is full, and has not kept the job." : `Enqueued the job ${o.key}.`), value);
	}
}

/**
 * countOf returns the number of jobs that the queue has in a state.
 * @param {Stats} stats
 * @param {string} state is empty for all jobs
 * @returns {number}
 */
export function countOf(stats, state) {
	return state === "" ? stats.ready + stats.delayed + stats.taken + stats.failed : stats[state];
}
