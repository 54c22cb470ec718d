// Reads and manages the jobs and schedules of one queue.
//
// The client polls, because the event stream of a queue starts with all its entries and omits the states of the jobs.

import { ApiClient, Conflict, Pager, literal, query, text } from "./api-client.js";
import { count } from "./format.js";

/**
 * @typedef {{key: unknown, state: string, value?: unknown, priority?: unknown, attempts?: number, worker?: string,
 *     until?: string, enqueued?: string, last_error?: string, traceback?: string, failed_at?: string, finished_at?: string, result?: unknown,
 *     etag?: string}} Job
 * @typedef {{managed: boolean, ready: number, delayed: number, taken: number, failed: number, oldest_ready_ms: number,
 *     completed: number, failed_attempts: number, dropped?: number, paused?: boolean, results?: number}} Stats
 * @typedef {{name: string, cron?: string, time_zone?: string, every?: string, job: {value: unknown}, paused?: boolean,
 *     last?: string, next?: string, error?: string, last_job?: string, skip_reason?: string}} Schedule
 */

const pageSize = 50;
const maxSamples = 90; // per rate
const maxListed = 10000; // the server's largest page
const maxLookups = 5; // For more jobs, one listing is faster than two requests per job.

export const states = { "": "All", ready: "Ready", delayed: "Delayed", taken: "Taken", failed: "Failed", completed: "Completed" };

// The verb of the report, the method and path for one job, and the path for several jobs. The route for one job leaves
// the format of the queue unchanged.
const operations = {
	retry: { verb: "Retried", method: "POST", path: "/retry", bulk: "/jobs/bulk/retry" },
	delete: { verb: "Deleted", method: "DELETE", path: "", bulk: "/jobs/bulk/delete" },
	purge: { verb: "Purged", method: "DELETE", path: "", bulk: "/jobs/bulk/delete" },
};

/** @typedef {{state: string, stats: Stats, total: number, jobs?: Job[]}} Batch all jobs in a state; jobs is set if they could be listed */

export class QueueClient extends ApiClient {
	state = stateInURL(); // of the listed jobs; empty for all jobs that are not completed
	key = ""; // of the one job that the user has searched for
	pager = new Pager();
	mayEnqueue = false;
	/** @type {Job[] | undefined} undefined while another listing loads */
	jobs;
	/** @type {Map<string, Job>} the selected jobs of all pages, by the text of their keys */
	selected = new Map();
	nextLookup = 0; // see outdatedSelection
	/** @type {Stats} */
	stats;
	/** @type {Record<string, any>} */
	policy;
	/** @type {string | undefined} the key of the job whose details are shown */
	opened;
	/** @type {Error | undefined} */
	scheduleError;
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
	}

	async loadAccess() {
		[this.writable, this.mayEnqueue] = await Promise.all([this.allows("POST", "/clear"), this.allows("POST", "")]);
	}

	onNavigate() {
		if (stateInURL() !== this.state) {
			this.list({ state: stateInURL() });
		}
	}

	async load() {
		const stats = (await this.getShown("/jobs/stats")).value;
		const scheduled = this.getShown("/jobs/schedules").then(({ value }) => value.schedules, (error) => error);
		const [jobs, policy, schedules] = await Promise.all([this.readJobs(stats), this.getShown("/jobs/policy"), scheduled]);
		return { jobs, stats, policy: policy.value, schedules, outdated: await this.outdatedSelection(jobs) };
	}

	/**
	 * outdatedSelection returns the selected jobs that have changed or left the queue. It looks up only a few of those
	 * that may be on other pages, and the next call continues with the others.
	 * @param {Job[]} listed the current page
	 * @returns {Promise<Job[]>}
	 */
	async outdatedSelection(listed) {
		const current = new Map(listed.map((job) => [text(job.key), job]));
		let checked = [...this.selected];
		if (this.pager.next || this.pager.before.length > 0) {
			const { onPage = [], elsewhere = [] } = Object.groupBy(checked, ([key]) => (current.has(key) ? "onPage" : "elsewhere"));
			const start = this.nextLookup < elsewhere.length ? this.nextLookup : 0;
			this.nextLookup = start + maxLookups;
			const sample = elsewhere.slice(start, this.nextLookup);
			await Promise.all(sample.map(async ([key, job]) => current.set(key, await this.find(key).catch(() => job))));
			checked = [...onPage, ...sample];
		}
		return checked.filter(([key, job]) => !isSame(job, current.get(key))).map(([, job]) => job);
	}

	/** @returns {Promise<Stats>} */
	async readStats() {
		return (await this.get("/jobs/stats")).value;
	}

	/** @returns {Promise<Schedule[]>} */
	async readSchedules() {
		return (await this.get("/jobs/schedules")).value.schedules;
	}

	/**
	 * @param {Stats} stats
	 * @returns {Promise<Job[]>}
	 */
	async readJobs(stats) {
		const { key, state } = this;
		if (key) {
			return [await this.find(key)].filter(Boolean);
		}
		const page = await this.pager.read(async (after) => {
			if (countOf(stats, state) === 0) { // The member would scan the whole queue.
				return { rows: [] };
			}
			const rest = state === "completed" ? `/jobs/completed${query({ limit: pageSize, after })}` : query({ limit: pageSize, after, state });
			const { ok, value } = await this.getShown(rest, (response) => after && response.value?.code === "aborted");
			if (!ok) { // The cursor would fail on every reload.
				this.outcome = "The queue was restored or merged, so the listing starts again.";
			}
			return { rows: value.entries ?? [], next: value.cursor ?? value.next };
		});
		return page.rows;
	}

	/**
	 * @param {string} key
	 * @returns {Promise<Job | undefined>}
	 */
	async find(key) {
		const status = (await this.get(`/status${at(key)}`)).value;
		if (status.state === "unknown") {
			return undefined;
		}
		const payload = status.state === "completed" ? undefined : await this.lookUp(at(key));
		return { ...status, value: payload?.value, etag: payload?.etag };
	}

	accept({ jobs, stats, policy, schedules, outdated }) {
		this.recordRates(stats);
		Object.assign(this, { stats, policy, jobs }, schedules instanceof Error ? { scheduleError: schedules } : { schedules, scheduleError: undefined });
		outdated.forEach((job) => this.selected.delete(text(job.key)));
		this.poll();
	}

	/** @param {Stats} stats */
	recordRates(stats) {
		const now = performance.now();
		const seconds = (now - this.sample?.at) / 1000;
		if (seconds < 0.8) {
			return;
		}
		for (const [total, rates] of this.sample ? Object.entries(this.rates) : []) {
			this.rates[total] = [...rates, Math.max(0, stats[total] - this.sample.stats[total]) / seconds].slice(-maxSamples);
		}
		this.sample = { at: now, stats };
	}

	/** @param {{state?: string, key?: string}} choice of the jobs to list */
	list({ state = this.state, key = "" }) {
		history.replaceState(null, "", location.hash.split("?")[0] + (state && query({ state }))); // A reload keeps the state.
		Object.assign(this, { state, key, pager: new Pager(), jobs: undefined, selected: new Map(), opened: key || undefined });
		this.refresh();
		this.read();
	}

	// restart returns to the first page, and keeps the selection.
	restart() {
		this.pager = new Pager();
		return this.read();
	}

	/**
	 * @param {Job[]} jobs
	 * @param {boolean} selected
	 */
	select(jobs, selected) {
		for (const job of jobs) {
			if (selected) {
				this.selected.set(text(job.key), job);
			} else {
				this.selected.delete(text(job.key));
			}
		}
		this.refresh();
	}

	/**
	 * readBatch reads what an action on all jobs in a state applies to.
	 * @param {string} state is empty for all jobs that are not completed
	 * @returns {Promise<Batch>}
	 */
	async readBatch(state) {
		const stats = await this.readStats();
		const total = countOf(stats, state);
		// Results cannot be deleted by key.
		const page = state !== "completed" && total <= maxListed ? (await this.get(query({ limit: maxListed, state }))).value : undefined;
		return page && !page.next ? { state, stats, total: page.entries.length, jobs: page.entries } : { state, stats, total };
	}

	/**
	 * applyTo applies an operation to those jobs that are still as the user has seen them.
	 * @param {keyof typeof operations} operation
	 * @param {Job[]} jobs
	 * @param {Job[]} [listed] a current listing that has all of them, unless they have changed
	 */
	async applyTo(operation, jobs, listed) {
		const { verb, method, path, bulk } = operations[operation];
		listed ??= jobs.length > maxLookups ? (await this.readBatch(this.state)).jobs : undefined;
		const current = listed ?? await Promise.all(jobs.map((job) => this.find(text(job.key))));
		const byKey = new Map(current.filter(Boolean).map((job) => [text(job.key), job]));
		const { unchanged = [], changed = [] } = Object.groupBy(jobs, (job) => (isSame(job, byKey.get(text(job.key))) ? "unchanged" : "changed"));
		let applied = 0;
		if (unchanged.length === 1) {
			const key = text(unchanged[0].key);
			const { etag } = byKey.get(key);
			applied = (await this.write(method, path + at(key), undefined, method === "DELETE" && etag ? { "If-Match": etag } : {}))?.ok ? 1 : 0;
		} else if (unchanged.length > 1) {
			applied = (await this.write("POST", bulk, JSON.stringify({ keys: unchanged.map((job) => job.key) }))).value;
		}
		jobs.forEach((job) => this.selected.delete(text(job.key)));
		if (applied === jobs.length) {
			return `${verb} ${count(applied, "job")}.`;
		}
		const example = jobs.length === 1 ? jobs[0] : changed[0];
		const versions = example && await this.compare(example).catch(() => undefined); // The report matters more.
		const others = jobs.length - applied;
		throw new Conflict(`${verb} ${applied} of ${count(jobs.length, "job")}. ${count(others, "job")} ${others === 1 ? "has" : "have"} changed in the meantime.`, versions);
	}

	/**
	 * @param {Job} job
	 * @returns {Promise<[string, string][]>}
	 */
	async compare(job) {
		const describe = (x) => `${text(job.key)}: ${x ? `${x.state} ${literal(x.value)}${x.last_error ? `, last error: ${x.last_error}` : ""}` : "not in the queue"}`;
		return [["Before", describe(job)], ["Now", describe(await this.find(text(job.key)))]];
	}

	/**
	 * applyToBatch applies an operation to the listed jobs of a batch, so that it spares those that have arrived since.
	 * If the jobs could not be listed, their number must be unchanged.
	 * @param {"retry" | "purge"} operation
	 * @param {Batch} batch
	 */
	async applyToBatch(operation, { state, stats, total, jobs }) {
		const now = await this.readBatch(state);
		if (jobs && now.jobs) {
			return this.applyTo(operation, jobs, now.jobs);
		}
		// With a limit on results or dead letters, new ones replace old ones, and the number stays the same.
		const arrivals = { completed: "completed", failed: "dropped" }[state];
		if (now.total !== total || now.stats[arrivals] !== stats[arrivals]) {
			throw new Conflict("The jobs have changed, so nothing was done. If they keep changing, pause the queue and its producers, or see “mosaik queue --help”.",
				[["Before", count(total, "job")], ["Now", count(now.total, "job")]], now);
		}
		const { value } = await this.write("POST", state ? `/jobs/${state}/${operation}` : "/clear");
		return `${operations[operation].verb} ${count(value, "job")}.`;
	}

	/** @param {boolean} paused */
	async setPaused(paused) {
		await this.write("POST", paused ? "/jobs/pause" : "/jobs/resume");
		return paused ? "Paused the queue." : "Resumed the queue.";
	}

	/** @param {string} value */
	async enqueue(value) {
		return `Enqueued the job ${(await this.write("POST", "", value)).key}.`;
	}

	/**
	 * changeSchedule changes a schedule if it still has the definition that the user has seen.
	 * @param {Schedule} seen
	 * @param {"pause" | "resume" | "delete"} action
	 */
	async changeSchedule(seen, action) {
		const now = (await this.readSchedules()).find(({ name }) => name === seen.name);
		const [before, after] = [seen, now ?? seen].map(({ cron, time_zone, every, job }) => ({ cron, time_zone, every, job }));
		if (JSON.stringify(before) !== JSON.stringify(after)) {
			throw new Conflict("The schedule has changed, so nothing was done.", [["Before", before], ["Now", after]], now);
		}
		const path = `/jobs/schedules/${encodeURIComponent(seen.name)}`;
		if (!now || !(await (action === "delete" ? this.write("DELETE", path) : this.write("POST", `${path}/${action}`))).ok) {
			throw new Conflict(`The schedule “${seen.name}” no longer exists.`);
		}
		return `${{ pause: "Paused", resume: "Resumed", delete: "Deleted" }[action]} the schedule “${seen.name}”.`;
	}
}

// stateInURL returns the state that a URL such as #/collections/queue/mails?state=failed selects.
function stateInURL() {
	const state = new URLSearchParams(location.hash.split("?")[1]).get("state");
	return Object.hasOwn(states, state) ? state : "";
}

/**
 * at returns the query that selects a job. Unlike query, it keeps an empty key.
 * @param {string} key
 */
function at(key) {
	return `?${new URLSearchParams({ key })}`;
}

/**
 * isSame reports whether two reads of a key have returned the same job in the same state, after the same failure.
 * @param {Job} a
 * @param {Job | undefined} b
 */
function isSame(a, b) {
	// A listing and the status of one job have different fields.
	const agree = (/** @type {(job: Job) => unknown} */ field) => !field(a) || !field(b) || field(a) === field(b);
	return a.state === b?.state && JSON.stringify(a.value) === JSON.stringify(b.value) &&
		agree((job) => job.enqueued) && agree((job) => job.last_error) && agree((job) => job.failed_at ?? job.finished_at);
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
