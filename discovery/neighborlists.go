package discovery

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
)

// A node tells its neighbors who its other neighbors are, so that they do not forward its heartbeats to each other. In a
// small network, where all nodes are neighbors, each node then receives each heartbeat once. A list affects only the
// heartbeats of its sender, so a false list harms no other node.

// announceNeighbors sends the list of neighbors on the links where it has changed. It precedes each heartbeat of this node.
// The caller holds ns.mu.
func (ns *neighborSet) announceNeighbors(now time.Time) {
	var list wire.Neighbors
	for p, n := range ns.links {
		if !n.closing && len(list) < wire.MaxNeighbors {
			list = append(list, p)
		}
	}
	slices.SortFunc(list, PeerID.Compare)
	for _, n := range ns.links {
		if slices.Equal(n.ours, list) {
			continue
		}
		queued := ns.send(n, now, list.Append(nil))
		if queued {
			n.ours = list
		}
	}
}

// setNeighborsOf records the list that a neighbor has sent.
func (ns *neighborSet) setNeighborsOf(n *neighbor, list wire.Neighbors) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	n.theirs = list
}

// hasHeartbeat reports whether a neighbor gets a heartbeat without this node: it has signed or forwarded the heartbeat, or
// the signer sends it there directly. The caller holds ns.mu.
func (ns *neighborSet) hasHeartbeat(p PeerID, k pendingHeartbeat) bool {
	signer := ns.links[k.Peer()]
	return p == k.from || p == k.Peer() || signer != nil && slices.Contains(signer.theirs, p)
}
