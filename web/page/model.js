// Derives the data for the views from a state: indexes by ID, network-wide totals of streams and functions, and the
// history of rates.

import { withoutPackages } from "./format.js";

const maxSamples = 90; // per rate history, at about one per second
const histories = new Map();
let round = 0;

// nameOf returns the name of a node, group, stream or function, or else a prefix of its ID.
export function nameOf(resource) {
	return resource.name || resource.id.slice(0, 10);
}

// viewOf returns the route to the view of a group's collection.
export function viewOf({ collection }) {
	return `collections/${collection.kind}/${encodeURIComponent(collection.name)}`;
}

// Model is a snapshot of the network. The lists in state are never null.
export class Model {
	/** @type {Set<string> | undefined} the first words of all names */
	#names;

	constructor(state) {
		round++;
		this.state = state;
		this.at = Date.parse(state.at);
		this.name = nameOf(state);
		this.nodes = state.nodes.map((node) => new Node(node));
		this.byNode = new Map(this.nodes.map((node) => [node.id, node]));
		disambiguate(this.nodes);
		this.groups = state.groups;
		this.collections = state.groups.filter((group) => group.collection && group.collection.name !== "mosaik.meta"); // The API hides that map.
		this.queues = this.collections.filter((group) => group.collection.kind === "queue");
		this.streams = streamsOf(state.streams);
		this.functions = functionsOf(state.functions);
		this.problems = state.problems;
		this.events = state.events;
		this.about = new Map();
		for (const problem of state.problems) {
			for (const resource of problem.about) {
				this.about.set(resource, [...(this.about.get(resource) ?? []), problem]);
			}
		}
		for (const group of state.groups) {
			for (const member of group.members) {
				this.byNode.get(member.id)?.groups.push({ group, member });
			}
			if (group.leader && group.online) {
				this.byNode.get(group.leader)?.leads.push(group);
			}
			record(`groups/${group.id}`, group.rate, this.at);
		}
		this.streams.forEach((stream) => record(`streams/${stream.id}`, stream.rate, this.at));
		this.functions.forEach((fn) => record(`functions/${fn.id}`, fn.rate, this.at));
		for (const [key, history] of histories) {
			if (history.round !== round) {
				histories.delete(key);
			}
		}
	}

	// sentence removes the names of packages from a message, and capitalizes it unless it starts with a name.
	sentence(message) {
		const text = withoutPackages(message);
		this.#names ??= new Set([this.nodes.map((n) => n.label), ...[this.groups, this.streams, this.functions].map((all) => all.map((x) => x.name ?? ""))].flat().map((name) => name.split(" ")[0]));
		return this.#names.has(text.split(/[ ,:]/)[0]) || !/^[a-z]+[ ,:]/.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1);
	}

	// level returns the highest severity among the problems of a resource: "error", "warn" or "ok".
	level(resource) {
		const levels = (this.about.get(resource) ?? []).map((problem) => problem.level);
		return ["error", "warn"].find((level) => levels.includes(level)) ?? "ok";
	}

	label(id) {
		return this.byNode.get(id)?.label ?? id?.slice(0, 10) ?? "–";
	}
}

// Node is a node from the state, together with its groups.
class Node {
	constructor(node) {
		Object.assign(this, node);
		this.label = nameOf(node);
		this.mark = ""; // prefix of the ID, set if the name is not unique
		const [host, program] = split(this.label);
		this.host = host;
		this.program = program;
		this.up = Boolean(node.answered);
		this.asked = this.up || node.problem_code !== "not-polled";
		this.groups = [];
		this.leads = [];
	}
}

// disambiguate appends an ID prefix to names that several nodes share, as the server does in problems and events.
function disambiguate(nodes) {
	const first = new Map();
	for (const node of nodes.filter((node) => node.name)) {
		const other = first.get(node.name) ?? node;
		first.set(node.name, other);
		if (other !== node) {
			other.mark = other.id.slice(0, 10);
			node.mark = node.id.slice(0, 10);
		}
	}
	for (const node of nodes.filter((node) => node.mark)) {
		node.label = `${node.name} (${node.mark})`;
	}
}

// split splits a name such as db1/shop into host and program. The program is empty if the name has no slash.
function split(name) {
	const at = name.indexOf("/");
	return at > 0 ? [name.slice(0, at), name.slice(at + 1)] : [name, ""];
}

// streamsOf aggregates the nodes' reports by stream. Rates and drops are counted at the producers, and queued items at
// both ends.
function streamsOf(ends) {
	const streams = new Map();
	for (const end of ends) {
		let stream = streams.get(end.id);
		if (!stream) {
			stream = { id: end.id, name: nameOf(end), ends: [], producers: [], consumers: [], flows: new Map(), rate: 0, dropRate: 0, dropped: 0, waiting: 0, items: 0 };
			streams.set(end.id, stream);
		}
		stream.ends.push(end);
		(end.producer ? stream.producers : stream.consumers).push(end);
		if (end.producer) {
			stream.rate += end.rate;
			stream.items += end.items;
			stream.dropRate += end.drop_rate;
			stream.dropped += end.dropped;
		}
		for (const channel of end.channels) {
			const [from, to] = end.producer ? [end.node, channel.peer] : [channel.peer, end.node];
			const key = `${from} ${to}`;
			const flow = stream.flows.get(key) ?? { key, from, to, rate: 0, dropRate: 0, dropped: 0, waiting: 0 };
			stream.flows.set(key, flow);
			stream.waiting += channel.waiting;
			flow.waiting += channel.waiting;
			if (end.producer) {
				flow.rate += channel.rate;
				flow.dropRate += channel.drop_rate;
				flow.dropped += channel.dropped;
			}
		}
	}
	return [...streams.values()].map((stream) => ({ ...stream, flows: [...stream.flows.values()] }));
}

// functionsOf aggregates the nodes' reports by function. The latencies come from the slowest node.
function functionsOf(ends) {
	const functions = new Map();
	for (const end of ends) {
		let fn = functions.get(end.id);
		if (!fn) {
			fn = { id: end.id, name: nameOf(end), servers: [], callers: [], rate: 0, failRate: 0, running: 0, waiting: 0, p50: 0, p99: 0 };
			functions.set(end.id, fn);
		}
		(end.serves ? fn.servers : fn.callers).push(end);
		if (end.serves) {
			fn.rate += end.rate;
			fn.failRate += end.fail_rate;
			fn.running += end.running;
			fn.waiting += end.waiting;
			fn.p50 = Math.max(fn.p50, end.p50_ms ?? 0);
			fn.p99 = Math.max(fn.p99, end.p99_ms ?? 0);
		}
	}
	return [...functions.values()];
}

// record appends a sample to a rate history. A sample that closely follows the previous sample replaces it.
function record(key, value, at) {
	let history = histories.get(key);
	if (!history) {
		history = { values: [], at: 0 };
		histories.set(key, history);
		if (value === 0) { // A rate needs two readings, and this may be the first.
			history.round = round;
			return;
		}
	}
	history.round = round;
	if (Math.abs(at - history.at) < 800) {
		history.values.pop();
	} else {
		history.at = at;
	}
	history.values.push(value);
	if (history.values.length > maxSamples) {
		history.values.shift();
	}
}

// historyOf returns the samples of a rate history, oldest first.
export function historyOf(key) {
	return histories.get(key)?.values ?? [];
}
