package catalog

import (
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// purgedPeers holds the latest timestamp of each peer whose record or tombstone has expired.
//
// The age of an update omits its time in transit. Without this table, an update that is about to expire could circulate
// forever: each node would accept it, forward it, and purge it before it returns. The time in transit has no bound, so the
// table is limited by size instead of time.
type purgedPeers struct {
	recent, older map[id.PeerID]int64
}

// add records a peer. The table keeps at least the last limit peers, and at most twice as many.
func (t *purgedPeers) add(p id.PeerID, timestamp int64, limit int) {
	timestamp = max(timestamp, t.latest(p))
	if t.recent == nil || len(t.recent) >= limit {
		t.older, t.recent = t.recent, make(map[id.PeerID]int64)
	}
	t.recent[p] = timestamp
}

// latest returns the timestamp of a peer, or zero if the table does not have the peer.
func (t *purgedPeers) latest(p id.PeerID) int64 { return max(t.recent[p], t.older[p]) }

// wasPurged reports whether an update only repeats state that has expired. An update with a low age does not count, because a
// peer that resumes after a suspension introduces itself with its previous heartbeat.
func (c *Core) wasPurged(u wire.Update) bool {
	return u.Age > c.cfg.PurgeAfter/2 && timestamp(u) <= c.purged.latest(u.Peer())
}
