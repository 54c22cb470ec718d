package discovery

import (
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// forwardBudget limits how many updates from one exchange are gossiped individually. Beyond the limit, the node syncs
// with its neighbors instead, which is cheap if they already have the updates.
type forwardBudget struct{ left int }

const maxForwarded = 64

// applyUpdate applies an update from a peer, or from the program if from is zero. It returns an error only for an
// invalid signature, which is the sender's fault. Updates that would change nothing are not verified.
func (d *Discovery) applyUpdate(u wire.Update, from PeerID, r *forwardBudget) (catalog.Outcome, error) {
	out := catalog.Outcome{Verdict: d.classify(&u)}
	if !out.Verdict.Changed() && out.Verdict != catalog.Conflict {
		if out.Verdict.Rejected() {
			d.reject(u, out.Verdict, from)
		}
		return out, nil
	}
	if err := u.Verify(d.env.Network); err != nil {
		d.store.countRejection("signature")
		return catalog.Outcome{}, err
	}
	d.store.change(func(c *catalog.Core, now int64) urgency {
		out = c.Apply(u, now)
		return d.store.recordOutcomeLocked(out)
	})
	switch {
	case out.Verdict == catalog.Held:
		d.store.countRejection("held")
		d.log.Debug("update held back", "peer", u.Peer(), "reason", "rate limit exceeded")
	case out.Verdict == catalog.Conflict && !d.handleConflict(u):
	case out.Verdict.Rejected():
		d.reject(u, out.Verdict, from)
	}
	d.propagate(out, from, r)
	return out, nil
}

// classify predicts the effect of an update. If only the heartbeat is new, it removes the entry from u, so that the
// entry is not verified again.
func (d *Discovery) classify(u *wire.Update) catalog.Verdict {
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	v := d.store.core.Classify(*u)
	if v == catalog.Refreshed {
		u.Entry = nil
	}
	return v
}

func (d *Discovery) reject(u wire.Update, v catalog.Verdict, from PeerID) {
	d.store.countRejection(v.String())
	d.log.Debug("update rejected", "peer", u.Peer(), "from", from, "reason", v.String(), "age", milliseconds(u.Age))
}

func milliseconds(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// propagate carries out the side effects of a catalog change: it informs the host, updates the contacts and forwards
// the update.
func (d *Discovery) propagate(out catalog.Outcome, from PeerID, r *forwardBudget) {
	if !out.Verdict.Changed() {
		return
	}
	if gone := out.Forward.Departure; gone != nil {
		d.host.Supersede(gone.Peer, transport.Incarnation(gone.Start), transport.SilentForever)
	}
	if a := out.After; a != nil && out.WasLost && !out.Lost {
		// the incarnation is alive after all
		d.host.Supersede(a.Entry.Peer, transport.Incarnation(a.Entry.Start), milliseconds(out.Forward.Age))
	}
	if a := out.After; a != nil && out.Verdict != catalog.Refreshed {
		p := a.Entry.Peer
		d.env.Names.Set(p, a.Entry.Name)
		if b := out.Before; b == nil || b.Signed == nil || b.Entry.Start < a.Entry.Start {
			d.host.Supersede(p, transport.Incarnation(a.Entry.Start), milliseconds(out.Forward.Age))
		}
		addr := PeerEntry{a.Entry}.Addr()
		d.host.Learn(addr)
		d.neighbors.onEntry(addr)
	}
	d.endBackoffsOnUpdate(out)
	if out.Verdict == catalog.Departed {
		d.env.Names.MarkDeparted(out.Forward.Peer())
		d.neighbors.onDeparture(out.Forward.Peer())
	}
	if out.Verdict == catalog.Refreshed {
		d.neighbors.queueHeartbeat(out.Forward, from)
		return
	}
	if r != nil {
		r.left--
		if r.left < 0 {
			d.neighbors.scheduleSyncAll(from)
			return
		}
	}
	d.neighbors.broadcast(out.Forward, from)
}

// FeedResult is the result of [Discovery.Feed].
//
// Deprecated: Use [Discovery.Dial] or [Discovery.SyncWith], which return an error.
type FeedResult uint8

// The results of [Discovery.Feed].
//
// Deprecated: See [FeedResult].
const (
	// FeedAdded means that the peer was not in the catalog before.
	FeedAdded FeedResult = iota + 1
	// FeedUpdated means that the entry replaced an older version.
	FeedUpdated
	// FeedKnown means that the catalog already has this version or a newer version.
	FeedKnown
	// FeedHeld means that the peer has exceeded its rate limit. The entry is applied later unless a newer version
	// arrives.
	FeedHeld
	// FeedDeparted means that this incarnation of the peer, or a later incarnation, has left the network.
	FeedDeparted
	// FeedForeign means that the entry belongs to another network.
	FeedForeign
	// FeedFull means that the catalog already holds [Config.MaxPeers] peers.
	FeedFull
	// FeedSelf means that the entry belongs to this node.
	FeedSelf
	// FeedInvalid means that the value holds no entry, or that discovery is closed.
	FeedInvalid
)

var feedNames = [...]string{
	FeedAdded: "added", FeedUpdated: "updated", FeedKnown: "known", FeedHeld: "held", FeedDeparted: "departed",
	FeedForeign: "foreign", FeedFull: "full", FeedSelf: "self",
	FeedInvalid: "invalid",
}

// String returns the name of the result.
func (r FeedResult) String() string {
	if r > 0 && int(r) < len(feedNames) {
		return feedNames[r]
	}
	return "unknown"
}

// Changed reports whether the catalog changed.
func (r FeedResult) Changed() bool { return r == FeedAdded || r == FeedUpdated }

var feedResults = map[catalog.Verdict]FeedResult{
	catalog.Added: FeedAdded, catalog.Updated: FeedUpdated, catalog.Refreshed: FeedKnown, catalog.Held: FeedHeld,
	catalog.Known: FeedKnown, catalog.Gone: FeedDeparted,
	catalog.Foreign: FeedForeign, catalog.Full: FeedFull,
}

// Feed applies a signed entry that the program obtained out of band. The entry is treated like gossip: it is forwarded
// to the neighbors and causes events. It counts as a heartbeat at the time of the call, regardless of its timestamps.
// The catalog reflects the entry when Feed returns.
//
// Deprecated: Use [Discovery.Dial] or [Discovery.SyncWith], which fetch the entry from its peer.
func (d *Discovery) Feed(e SignedPeerEntry) FeedResult {
	if e.s == nil || d.closed() {
		return FeedInvalid
	}
	if e.ID() == d.self && e.s.Network == d.env.Network {
		return FeedSelf
	}
	out, err := d.applyUpdate(wire.Update{Entry: e.s}, PeerID{}, nil)
	if err != nil {
		return FeedInvalid
	}
	d.store.flush()
	return feedResults[out.Verdict]
}

// Insert adds an unsigned entry for a peer that is not in the catalog yet. The entry gives this node the peer's
// addresses and services. It is not gossiped, and no link is opened because of it. A signed entry replaces it;
// otherwise it expires after [Config.PurgeAfter].
//
// Insert returns false if the entry belongs to this node or to another network, if the peer has a signed entry, or if
// the catalog already holds [Config.MaxPeers] unsigned entries.
//
// Deprecated: Use [Discovery.Dial], which fetches the peer's signed entry and retries until it succeeds.
func (d *Discovery) Insert(e PeerEntry) bool {
	if check(e.entry()) != nil || d.closed() {
		return false
	}
	ok := false
	d.store.change(func(c *catalog.Core, now int64) urgency {
		before := c.GetUnsigned(e.ID())
		_, ok = c.Insert(e.entry(), now)
		if !ok {
			return flushNone
		}
		kind := Discovered
		if before != nil {
			kind = Updated
		}
		d.store.events = append(d.store.events, Event{Kind: kind, Peer: e.ID(), Entry: e})
		return flushNow
	})
	if ok {
		d.env.Names.Set(e.ID(), e.Name())
		d.host.Learn(e.Addr())
	}
	return ok
}

// InsertAddr calls [Discovery.Insert] with an entry that contains only the address.
//
// Deprecated: Use [Discovery.Dial].
func (d *Discovery) InsertAddr(a PeerAddr) bool { return d.Insert(NewEntry(d.env.Network, a)) }

// Remove removes an unsigned entry and reports whether it existed.
//
// Deprecated: Add peers with [Discovery.Dial] instead of [Discovery.Insert]. Such peers are removed automatically when
// they depart.
func (d *Discovery) Remove(p PeerID) bool {
	if d.closed() {
		return false
	}
	removed := false
	d.store.change(func(c *catalog.Core, now int64) urgency {
		r := c.Remove(p)
		removed = r != nil
		if !removed {
			return flushNone
		}
		d.store.departedLocked(r, Removed)
		return flushNow
	})
	return removed
}

// ClearUnsigned removes all unsigned entries and reports whether there were any.
//
// Deprecated: Add peers with [Discovery.Dial] instead of [Discovery.Insert]. Such peers are removed automatically when
// they depart.
func (d *Discovery) ClearUnsigned() bool {
	if d.closed() {
		return false
	}
	removed := false
	d.store.change(func(c *catalog.Core, now int64) urgency {
		for _, r := range c.Unsigned() {
			c.Remove(r.Entry.Peer)
			d.store.departedLocked(r, Removed)
			removed = true
		}
		if !removed {
			return flushNone
		}
		return flushNow
	})
	return removed
}
