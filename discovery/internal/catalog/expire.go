package catalog

import (
	"slices"

	"github.com/mosaik-go/mosaik/id"
)

// Expired is a record that Expire removed.
type Expired struct {
	*Record
	// WasLost is true if the peer was lost when it expired.
	WasLost bool
	// Exited is true if the peer's process is known to have exited.
	Exited bool
}

// Expire removes the records that have had no heartbeat for PurgeAfter, and the tombstones that are no longer needed.
// It returns the removed records and the peers for which no state remains.
func (c *Core) Expire(now int64) (dropped []Expired, forgotten []id.PeerID) {
	if now < c.expiry {
		return nil, nil
	}
	c.expiry = never
	for p, o := range c.peers {
		switch {
		case o.rec != nil && now-o.rec.LastSeen > c.cfg.PurgeAfter:
			dropped = append(dropped, Expired{o.rec, o.lost != 0, o.exited == o.rec.Entry.Start})
			c.purged.add(p, o.rec.LastAlive(), c.cfg.MaxPeers)
			c.removeRecord(o)
		case o.rec != nil:
			c.expireAfter(o.rec.LastSeen + c.cfg.PurgeAfter)
		case o.tombstone != nil && now > o.tombstone.until:
			c.purged.add(p, o.tombstone.At, c.cfg.MaxPeers)
			o.tombstone = nil
			c.numTombstones--
		case o.tombstone != nil:
			c.expireAfter(o.tombstone.until)
		}
		if o.rec == nil && o.tombstone == nil && o.held == nil {
			delete(c.peers, p)
			forgotten = append(forgotten, p)
		}
	}
	slices.SortFunc(dropped, func(a, b Expired) int { return a.Entry.Peer.Compare(b.Entry.Peer) })
	return dropped, forgotten
}
