// The group views: leaders, replication lag, and the reasons why members are offline.

import { h } from "./dom.js";
import { count, latency, number, rate, short } from "./format.js";
import { nameOf, viewOf } from "./model.js";
import { chart, eventsPanel, facts, link, mark, nodeLink, panel, problemsPanel, since, table, title } from "./parts.js";
import { backupAge } from "./storage.js";

export function levelOf(model, group) {
	if (group.replaced) {
		return "info";
	}
	const level = model.level(`groups/${group.id}`);
	return group.online || level !== "ok" ? level : "unknown";
}

// state returns a member's state as one word, which is also a CSS class.
function state(member) {
	if (!member.answered) {
		return "unreachable";
	}
	return member.online ? member.role : member.role === "failed" ? "failed" : "offline";
}

/**
 * memberCount describes the voters that are running, such as "3" or "2 of 3", and adds the other members, as in "3 + 1".
 * It counts as the problems do: a voter that the group has removed is still missing.
 * @param {{members: {voter: boolean, answered: boolean, reachable: boolean, role?: string}[], voters: number, voters_expected?: number}} group
 * @returns {string}
 */
export function memberCount(group) {
	const running = group.members.filter((member) => (member.answered ? member.role !== "failed" : member.reachable));
	const voters = running.filter((member) => member.voter).length;
	const expected = Math.max(group.voters, group.voters_expected ?? 0);
	const text = voters < expected ? `${voters} of ${expected}` : number(voters);
	return running.length > voters ? `${text} + ${number(running.length - voters)}` : text;
}

// pips draws a symbol for each member's state and for each missing voter, followed by the member count.
function pips(model, group) {
	const words = group.members.map((member) => `${model.byNode.get(member.id)?.label ?? member.name ?? member.id.slice(0, 10)}: ${state(member)}`);
	const missing = Math.max(0, (group.voters_expected ?? 0) - group.voters);
	const states = [...group.members.map((member) => [member.id, state(member)]), ...Array.from({ length: missing }, (_, i) => [`missing ${i}`, "unreachable"])];
	return h("span", { class: group.online ? "pips" : "pips off", title: [...words, ...(missing > 0 ? [`${count(missing, "voter")} missing`] : [])].join("\n") },
		states.length <= 9 && states.map(([key, name]) => h("i", { key, class: name, "aria-hidden": "true" })),
		h("span", null, memberCount(group)));
}

function lag(group) {
	return Math.max(0, ...group.members.filter((member) => member.answered).map((member) => member.behind));
}

export function groupTable(model, groups, refresh) {
	return table("groups", [
		{ title: "Group", cell: (g) => [mark(levelOf(model, g), g.online ? "online" : "offline"), link(`groups/${g.id}`, nameOf(g))], sort: nameOf },
		{ title: "Leader", class: "who", cell: (g) => (g.leader ? nodeLink(model, g.leader) : h("span", { class: "faint" }, g.replaced ? "replaced" : "none")), sort: (g) => model.label(g.leader) },
		{ title: "Members", class: refresh ? "" : "wide", cell: (g) => pips(model, g), sort: (g) => g.members.length, down: true },
		{ title: "Lag", class: "num wide", cell: (g) => short(lag(g)), sort: lag, down: true },
		...(refresh ? [{ title: "Last backup", class: "num wide", cell: (g) => backupAge(model, g), sort: (g) => Date.parse(g.last_backup) || 0 }] : []),
		{ title: "Commands / s", class: refresh ? "num trend wide" : "num trend", cell: (g) => [chart(`groups/${g.id}`), h("span", null, rate(g.rate))], sort: (g) => g.rate, down: true },
	], groups.map((g) => ({ ...g, key: g.id + g.history })), refresh);
}

export function groupList(model, filter, refresh) {
	return groupTable(model, filter(model.groups, (g) => `${g.name ?? ""} ${g.id} ${model.label(g.leader)}`), refresh);
}

export function group(model, id) {
	const all = model.groups.filter((g) => g.id === id);
	if (all.length === 0) {
		return null;
	}
	return all.map((g) => h("div", { key: g.history }, detail(model, g)));
}

function detail(model, g) {
	const resource = `groups/${g.id}`;
	const leader = model.byNode.get(g.leader);
	const rtt = new Map((leader?.connections ?? []).map((c) => [c.peer, c.rtt_ms]));
	return [
		title(levelOf(model, g), nameOf(g), g.replaced ? "replaced group" : g.online ? "group" : "offline group", g.id),
		problemsPanel(model, resource),
		h("div", { class: "columns two" },
			h("div", { class: "column" },
				panel("Members", table("members", [
					{ title: "Member", cell: (m) => [mark(memberLevel(g, m), state(m)), nodeLink(model, m.id)] },
					{ title: "Role", cell: (m) => (m.id === g.leader && m.answered ? h("b", null, "leader") : m.answered ? m.role : m.voter ? "voter" : "non-voter") },
					{ title: "Lag", class: "num", cell: (m) => (m.answered ? number(m.behind) : "–") },
					{ title: "RTT to leader", class: "num wide", cell: (m) => (m.id === g.leader ? "–" : latency(rtt.get(m.id))) },
					{ title: "Storage", class: "wide", cell: (m) => (m.durable ? "disk" : "memory") },
					...(g.members.some((m) => m.zone) ? [{ title: "Zone", class: "wide", cell: (m) => m.zone ?? "–" }] : []),
					{ title: "State", cell: (m) => memberState(model, m) },
				], g.members.map((m) => ({ ...m, key: m.id }))))),
			h("div", { class: "column" },
				panel("About", facts([
					["Leader", g.leader ? nodeLink(model, g.leader) : "none"],
					["Commands", [number(g.applied), " ", chart(resource), ` ${rate(g.rate)} / s`]],
					["Fault tolerance", g.online && (faultTolerance(g) > 0 ? count(faultTolerance(g), "voter") : "none: losing one more voter loses the quorum")],
					[g.online ? "Online for" : "Offline for", since(model, g.since)],
					["Collection", g.collection && link(viewOf(g), `${g.collection.kind} ${g.collection.name}`)],
					["Last backup", backupAge(model, g)],
					["Term", number(g.term)],
					["History", g.history && [h("code", null, g.history), g.lineage.map((a) => h("p", { class: "why" }, `continues ${a.history} after ${count(a.commands, "command")}: ${a.how}${a.lossy ? "; acknowledged commands may be missing" : ""}`))]],
					["Command type", g.type && !g.collection && h("code", { class: "type" }, g.type)],
					["ID", h("code", { class: "full" }, g.id)],
				])),
				eventsPanel(model, resource))),
	];
}

function memberLevel(g, m) {
	if (m.answered && m.online) {
		return "ok";
	}
	return m.role === "failed" || !g.online ? "error" : "warn";
}

function memberState(model, m) {
	if (m.answered) {
		return m.online ? "online" : m.reason;
	}
	const node = model.byNode.get(m.id);
	return node ? (node.up ? "has not joined since it started" : node.problem) : "is not in the network";
}

// faultTolerance returns how many more voters can fail without loss of quorum.
function faultTolerance(g) {
	const here = g.members.filter((m) => m.voter && (m.answered ? m.online : m.reachable)).length;
	return Math.max(0, here - Math.floor(g.voters / 2) - 1);
}
