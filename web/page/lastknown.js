// Remembers the HTTP address and the directories of each node. A server forgets them when it restarts, and cannot ask a
// node that is down.

const key = `mosaik-nodes ${location.pathname}`;

/** @typedef {{id: string, answered?: boolean, http?: string, stores?: {dir: string}[]}} Node */

/**
 * completeNodes adds what this tab has seen earlier to the nodes that do not respond, and remembers the result.
 * @param {Node[]} nodes
 */
export function completeNodes(nodes) {
	try {
		const known = JSON.parse(sessionStorage.getItem(key)) ?? {};
		for (const node of nodes.filter((n) => !n.answered)) {
			node.http ??= known[node.id]?.http;
			node.stores ??= known[node.id]?.stores;
		}
		// A server that has just started may not list all nodes yet, so the others are kept, up to the browser's quota.
		const current = nodes.filter((n) => n.http || n.stores).map((n) => [n.id, { http: n.http, stores: n.stores?.map(({ dir }) => ({ dir })) }]);
		sessionStorage.setItem(key, JSON.stringify({ ...known, ...Object.fromEntries(current) }));
	} catch {
		// Without storage, the page shows only what the server knows.
	}
}

export function forgetNodes() {
	try {
		sessionStorage.removeItem(key);
	} catch {
		// Nothing was stored.
	}
}
