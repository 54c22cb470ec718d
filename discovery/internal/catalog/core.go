// Package catalog holds the merge rules for peer entries. It is a pure state machine without clocks, goroutines, locks
// or I/O: it takes updates and the current time, and returns what changed.
//
// The state of each peer only advances, in the following lexicographic order:
//
//	incarnation  ▸  alive < departed  ▸  version  ▸  bytes of the entry
//
// Nodes that have seen the same updates therefore converge, regardless of delivery order. Local time is used only to
// purge old state and to rate-limit changes. The timestamps in updates order the updates of one peer and are never
// compared with a local clock. Each update carries its age instead, so clocks need not be synchronized.
package catalog

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Config holds the parameters of a [Core]. Durations are in milliseconds.
type Config struct {
	Self       id.PeerID
	Network    id.ID
	PurgeAfter int64
	// MaxPeers limits the records. Records and tombstones together are limited to twice this number.
	MaxPeers int
	// Burst is the number of entry changes that a peer may make at once. After that it may make one change per Refill.
	Burst  int
	Refill int64
}

// MinHeartbeatGap is the minimum time between two accepted heartbeats of one peer, in milliseconds.
const MinHeartbeatGap = 200

// Record is the state of a live peer. It is immutable.
type Record struct {
	Entry *wire.Entry
	// Signed is Entry with its signature.
	Signed *wire.Signed
	// Heartbeat is the latest heartbeat of this incarnation, or nil.
	Heartbeat *wire.Heartbeat
	// LastSeen is the time of the latest heartbeat or update, according to this node's clock.
	LastSeen int64
}

// LastAlive returns the time of the latest heartbeat or update, according to the peer's clock.
func (r *Record) LastAlive() int64 {
	if r.Heartbeat != nil {
		return max(r.Entry.Update, r.Heartbeat.At)
	}
	return r.Entry.Update
}

// update returns the record in the form in which it is gossiped.
func (r *Record) update(now int64) wire.Update {
	return wire.Update{Entry: r.Signed, Heartbeat: r.Heartbeat, Age: max(0, now-r.LastSeen)}
}

// MaxGossipDelay is how long after a loss an earlier heartbeat may still arrive through other nodes, in milliseconds.
const MaxGossipDelay = 1000

// maxHeld limits the number of peers with a held update. Further updates are dropped, and a later sync recovers them.
const maxHeld = 1024

// tombstone records a departed peer.
type tombstone struct {
	*wire.Departure
	// departedAt is the time of the departure, according to this node's clock.
	departedAt int64
	// until is the time after which the tombstone expires.
	until int64
}

func (t *tombstone) update(now int64) wire.Update {
	return wire.Update{Departure: t.Departure, Age: max(0, now-t.departedAt)}
}

// heldUpdate is a rate-limited update that is waiting to be applied.
type heldUpdate struct {
	wire.Update
	since int64
}

// peerState is the state of one remote peer. It has a record, a tombstone, or only a held update.
type peerState struct {
	rec       *Record
	tombstone *tombstone
	tokens    bucket
	// held is the newest rate-limited update, or nil.
	held *heldUpdate
	// lost is the time at which the peer became unreachable. It is zero if the peer is reachable or has not been
	// dialed.
	lost int64
	// exited is the latest incarnation whose process is known to have exited, or zero.
	exited int64
}

// Core is the state of a catalog. It is not safe for concurrent use.
type Core struct {
	cfg   Config
	local *Record
	peers map[id.PeerID]*peerState
	// numTombstones and numLost count the peers in these states.
	numTombstones int
	numLost       int
	// held indexes the peers that have a held update.
	held map[id.PeerID]*peerState
	// sorted holds the records, sorted by peer ID.
	sorted []*Record
	// shared is true if sorted was returned to a caller and must be copied before the next write.
	shared bool
	purged purgedPeers

	// expiry is a lower bound for the next expiration.
	expiry int64
}

// New returns an empty core.
func New(cfg Config) *Core {
	return &Core{
		cfg:    cfg,
		peers:  make(map[id.PeerID]*peerState),
		held:   make(map[id.PeerID]*peerState),
		expiry: never,
	}
}

// never is a deadline that is never reached.
const never = 1 << 62

// SetLocal sets this node's record.
func (c *Core) SetLocal(r *Record) { c.local = r }

// Local returns this node's record.
func (c *Core) Local() *Record { return c.local }

// LocalUpdate returns this node's record in the form in which it is gossiped.
func (c *Core) LocalUpdate() wire.Update {
	return wire.Update{Entry: c.local.Signed, Heartbeat: c.local.Heartbeat}
}

// Len returns the number of peers, excluding this node.
func (c *Core) Len() int { return len(c.sorted) }

// NumTombstones returns the number of tombstones.
func (c *Core) NumTombstones() int { return c.numTombstones }

// Get returns the record of another peer, or nil.
func (c *Core) Get(p id.PeerID) *Record {
	if o := c.peers[p]; o != nil {
		return o.rec
	}
	return nil
}

// Lookup returns the update to gossip for a peer or for this node: either its record or its departure.
func (c *Core) Lookup(p id.PeerID, now int64) (wire.Update, bool) {
	if p == c.cfg.Self {
		if c.local == nil {
			return wire.Update{}, false
		}
		return c.LocalUpdate(), true
	}
	switch o := c.peers[p]; {
	case o == nil:
	case o.rec != nil:
		return o.rec.update(now), true
	case o.tombstone != nil:
		return o.tombstone.update(now), true
	}
	return wire.Update{}, false
}

// Records returns the peers' records, sorted by peer ID. The core never modifies the returned slice.
func (c *Core) Records() []*Record {
	c.shared = true
	return c.sorted
}

// Each calls fn for every record and tombstone that is recent enough to gossip, including this node's record.
func (c *Core) Each(now int64, fn func(wire.Update)) {
	oldest := now - c.cfg.PurgeAfter
	if c.local != nil {
		fn(c.LocalUpdate())
	}
	for _, o := range c.peers {
		switch {
		case o.rec != nil && o.rec.LastSeen >= oldest:
			fn(o.rec.update(now))
		case o.tombstone != nil && o.tombstone.departedAt >= oldest:
			fn(o.tombstone.update(now))
		}
	}
}

// compare orders two entries of one peer.
func compare(a, b *wire.Signed) int {
	return cmp.Or(
		cmp.Compare(a.Start, b.Start),
		cmp.Compare(a.Entry.Update, b.Entry.Update),
		bytes.Compare(a.Body, b.Body),
	)
}

// putRecord stores r as its peer's record.
func (c *Core) putRecord(o *peerState, r *Record) {
	at, found := slices.BinarySearchFunc(c.sorted, r.Entry.Peer, comparePeer)
	c.unshare()
	if found {
		c.sorted[at] = r
	} else {
		c.sorted = slices.Insert(c.sorted, at, r)
	}
	if o.tombstone != nil { // the tombstone is from an earlier incarnation
		o.tombstone = nil
		c.numTombstones--
	}
	o.rec = r
	c.expireAfter(r.LastSeen + c.cfg.PurgeAfter)
}

// removeRecord removes a peer's record.
func (c *Core) removeRecord(o *peerState) {
	if o.rec == nil {
		return
	}
	if at, found := slices.BinarySearchFunc(c.sorted, o.rec.Entry.Peer, comparePeer); found {
		c.unshare()
		c.sorted = slices.Delete(c.sorted, at, at+1)
	}
	o.rec = nil
	c.clearLost(o)
}

func (c *Core) unshare() {
	if c.shared {
		c.sorted = slices.Clone(c.sorted)
		c.shared = false
	}
}

func comparePeer(r *Record, p id.PeerID) int { return r.Entry.Peer.Compare(p) }

// expireAfter ensures that Expire scans the catalog once time t has passed.
func (c *Core) expireAfter(t int64) { c.expiry = min(c.expiry, t+1) }
