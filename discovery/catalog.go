package discovery

import (
	"cmp"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Catalog is an immutable snapshot of a node's peers. It is cheap to copy and safe for concurrent use. The zero value
// is empty.
//
// A catalog lists the peers that sent a heartbeat within [Config.PurgeAfter]. It omits lost peers (see [Catalog.Lost])
// and peers whose measured round-trip time exceeds [Config.MaxRTT]. This applies to every method unless its
// documentation states otherwise.
type Catalog struct{ s *snapshot }

// snapshot is the content of a Catalog. Each list is sorted by peer ID.
type snapshot struct {
	local   PeerInfo
	network id.ID
	peers   []*catalog.Record
	lost    []*catalog.Record
	// lostAt holds the time at which each lost peer was lost, in Unix milliseconds.
	lostAt map[id.PeerID]int64
	rtt    map[id.PeerID]time.Duration
	// merged holds the entries that have more groups than their records; see groupList.
	merged map[id.PeerID]*wire.Entry
	// fullEntries holds the signed entries that have MaxGroups groups.
	fullEntries []PeerEntry
	// entries holds the entries of peers and lost, in that order.
	entries []*wire.Entry
	// index is built on first use, and is shared by consecutive snapshots with the same entries.
	index func() index
}

// index maps groups, streams and functions to the positions of their peers in snapshot.entries.
type index struct{ groups, streams, functions map[id.ID][]int32 }

var noPeers = &snapshot{index: func() index { return index{} }}

func makeIndex(entries []*wire.Entry) index {
	groups := 0
	for _, e := range entries {
		groups = max(groups, len(e.Groups))
	}
	x := index{make(map[id.ID][]int32, groups), make(map[id.ID][]int32), make(map[id.ID][]int32)}
	for i, e := range entries {
		add := func(to map[id.ID][]int32, list []wire.Named) {
			for _, item := range list {
				to[item.ID] = append(to[item.ID], int32(i))
			}
		}
		add(x.groups, e.Groups)
		add(x.streams, e.Streams)
		add(x.functions, e.Functions)
	}
	return x
}

// newSnapshot returns the content of a catalog. previous is nil for the first snapshot.
func newSnapshot(c *catalog.Core, rtt map[id.PeerID]time.Duration, maxRTT time.Duration, merged map[id.PeerID]*wire.Entry, previous *snapshot) *snapshot {
	local := c.Local()
	s := &snapshot{network: local.Entry.Network, peers: c.Records(), rtt: rtt, merged: merged}
	if c.NumLost() > 0 {
		s.splitLost(c)
	}
	hidden := func(r *catalog.Record) bool { return rtt[r.Entry.Peer] > maxRTT }
	if maxRTT > 0 && slices.ContainsFunc(s.peers, hidden) {
		s.peers = slices.DeleteFunc(slices.Clone(s.peers), hidden)
	}
	s.local = s.info(local)
	entries := make([]*wire.Entry, 0, len(s.peers)+len(s.lost))
	for _, list := range [][]*catalog.Record{s.peers, s.lost} {
		for _, r := range list {
			entries = append(entries, s.entryOf(r))
			if hasFullGroups(r.Entry) {
				s.fullEntries = append(s.fullEntries, PeerEntry{r.Entry})
			}
		}
	}
	if previous != nil && slices.Equal(entries, previous.entries) {
		s.entries, s.index = previous.entries, previous.index
	} else {
		s.entries, s.index = entries, sync.OnceValue(func() index { return makeIndex(entries) })
	}
	return s
}

// entryOf returns the entry of a record with all of its groups.
func (s *snapshot) entryOf(r *catalog.Record) *wire.Entry {
	if hasFullGroups(r.Entry) {
		return cmp.Or(s.merged[r.Entry.Peer], r.Entry)
	}
	return r.Entry
}

// recordAt returns the record for a position in s.entries.
func (s *snapshot) recordAt(i int) *catalog.Record {
	if i < len(s.peers) {
		return s.peers[i]
	}
	return s.lost[i-len(s.peers)]
}

// splitLost moves the lost peers from s.peers to s.lost.
func (s *snapshot) splitLost(c *catalog.Core) {
	s.lostAt = make(map[id.PeerID]int64, c.NumLost())
	reached := make([]*catalog.Record, 0, len(s.peers))
	for _, r := range s.peers {
		if at := c.LostSince(r.Entry.Peer); at != 0 {
			s.lost = append(s.lost, r)
			s.lostAt[r.Entry.Peer] = at
		} else {
			reached = append(reached, r)
		}
	}
	s.peers = reached
}

func (s *snapshot) info(r *catalog.Record) PeerInfo {
	p := r.Entry.Peer
	rtt, ok := s.rtt[p]
	return PeerInfo{PeerEntry: PeerEntry{s.entryOf(r)}, rtt: rtt, measured: ok, seenAt: r.LastSeen, lostAt: s.lostAt[p]}
}

func (c Catalog) snap() *snapshot {
	if c.s == nil {
		return noPeers
	}
	return c.s
}

// Peers returns all peers, sorted by ID.
func (c Catalog) Peers() iter.Seq[PeerInfo] { return c.seq(c.snap().peers) }

// All returns this node, followed by its peers.
func (c Catalog) All() iter.Seq[PeerInfo] {
	return func(yield func(PeerInfo) bool) {
		if c.s != nil && !yield(c.s.local) {
			return
		}
		c.Peers()(yield)
	}
}

// Lost returns the peers that this node currently cannot reach, because a connection broke and redialing failed. A loss
// is detected within seconds, long before [Config.PurgeAfter].
//
// A node cannot distinguish a crashed peer from a network partition. It therefore keeps the entry until the peer has
// been silent for PurgeAfter, and keeps dialing. The peer returns, with a [Discovered] event, when a dial succeeds or
// when another peer forwards a heartbeat that was sent after the loss.
func (c Catalog) Lost() iter.Seq[PeerInfo] { return c.seq(c.snap().lost) }

// InGroup returns the peers that advertise membership in the group. Lost peers are included, at the end, because a
// group waits for its members.
func (c Catalog) InGroup(group id.ID) iter.Seq[PeerInfo] {
	return c.at(c.snap().index().groups[group])
}

// WithStream returns the peers that advertise the stream. Lost peers are included, at the end.
func (c Catalog) WithStream(stream id.ID) iter.Seq[PeerInfo] {
	return c.at(c.snap().index().streams[stream])
}

// WithFunction returns the peers that advertise the function. Lost peers are included, at the end.
func (c Catalog) WithFunction(function id.ID) iter.Seq[PeerInfo] {
	return c.at(c.snap().index().functions[function])
}

// Tagged returns the peers that have the named tag.
func (c Catalog) Tagged(name string) iter.Seq[PeerInfo] {
	tag := tagID(name)
	return func(yield func(PeerInfo) bool) {
		for p := range c.Peers() {
			if p.HasTagID(tag) && !yield(p) {
				return
			}
		}
	}
}

func (c Catalog) at(positions []int32) iter.Seq[PeerInfo] {
	return func(yield func(PeerInfo) bool) {
		for _, i := range positions {
			if !yield(c.s.info(c.s.recordAt(int(i)))) {
				return
			}
		}
	}
}

func (c Catalog) seq(records []*catalog.Record) iter.Seq[PeerInfo] {
	return func(yield func(PeerInfo) bool) {
		for _, r := range records {
			if !yield(c.s.info(r)) {
				return
			}
		}
	}
}

// Get looks up a peer, or this node, by ID.
func (c Catalog) Get(p PeerID) (PeerInfo, bool) {
	s := c.snap()
	if c.s != nil && p == s.local.ID() {
		return s.local, true
	}
	at, found := slices.BinarySearchFunc(s.peers, p, func(r *catalog.Record, p PeerID) int { return r.Entry.Peer.Compare(p) })
	if !found {
		return PeerInfo{}, false
	}
	return s.info(s.peers[at]), true
}

// Len returns the number of peers, excluding this node.
func (c Catalog) Len() int { return len(c.snap().peers) }

// Local returns this node's entry.
func (c Catalog) Local() PeerInfo { return c.snap().local }

// NetworkID returns the ID of the network.
func (c Catalog) NetworkID() id.ID { return c.snap().network }
