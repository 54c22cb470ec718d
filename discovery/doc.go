// Package discovery maintains the membership list of a network by gossip, without a central server.
//
// Every node publishes a signed, versioned [PeerEntry] with its addresses, tags, streams, functions, groups and
// tickets. Every node receives all entries and keeps them in its catalog. A [Catalog] is an immutable snapshot, and
// [Discovery.Events] reports changes:
//
//	for p := range net.Discovery().Catalog().Peers() {
//		fmt.Println(p.ID(), p.HasTag("storage"))
//	}
//	for e := range net.Discovery().Events(ctx) {
//		fmt.Println(e)
//	}
//
// # Protocol
//
// Each node gossips with about six neighbors. It forwards an update if and only if the update changed its catalog,
// but does not forward a heartbeat to the neighbors of its signer.
// There are three kinds of update, all signed by the peer that they describe:
//
//   - An entry is sent whenever its content changes.
//   - A heartbeat is sent every 15 s. It shows that the peer is alive without repeating the entry.
//   - A departure is sent on Close. Receivers keep it as a tombstone, so that stale updates cannot resurrect the peer.
//
// An anti-entropy sync repairs missed updates by comparing catalog digests. It runs when a link opens, when a send
// queue overflows, and every 60 s.
//
// A peer is purged after [Config.PurgeAfter] without a heartbeat. If its connection breaks and redialing fails, it is
// hidden within 7 s and reappears once it is reachable; see [Catalog.Lost]. Entries from other networks and oversized
// entries are rejected, and [Discovery.Status] counts the rejections by reason.
//
// # Contacts
//
// A contact is an address or peer that a node dials while the peer is missing from its catalog. [Status.Contacts] lists
// each contact with its last error and its next attempt.
//
//   - Seed addresses and bootstrap peers are retried indefinitely, with a backoff of up to about 30 s. A warning is
//     logged after 3 s without a response, or after a minute if the name does not resolve or the peer was reached before.
//   - A node remembers up to 128 peers that fell silent, and dials them for [Config.SeekFor]. The two sides of a long
//     partition therefore reconnect. With a key file or a store, the node also remembers its peers across restarts.
//   - A node without neighbors probes the addresses of departed peers for an hour. Nodes can therefore be restarted one
//     by one while the only seed is down.
//
// # The first round
//
// No group is bootstrapped until each source has completed its first round and the resulting dials have finished, or
// 45 s have passed. The first round of a source is complete at these points:
//
//   - The same-host registry: when it has been read.
//   - Seed addresses and bootstrap peers: when each name has been resolved and each address dialed once.
//   - Peers from the last run: when the four most recently seen peers on other hosts have been dialed once.
//   - mDNS: after 2 s, or immediately if no interface supports multicast.
//   - The DHT: after two to four lookups, at least one of which follows the node's announcement, or after three failed
//     lookups. A stale address in the DHT adds about 5 s.
//
// # Guarantees
//
// Nodes that are connected, directly or through other nodes, converge on the same catalog regardless of their clocks.
// This is usually immediate, and takes up to about a minute if messages were lost. A peer that shuts down gracefully is
// removed everywhere and stays removed until it restarts.
//
// A signature proves only that an entry comes from its peer. Its tags and timestamps are unverified claims. Different
// nodes may see updates about different peers in different orders.
package discovery
