package wire

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Update is one gossip message about one peer: an entry with or without its latest heartbeat, a heartbeat alone, or a
// departure. If both Entry and Heartbeat are set, they belong to the same peer and incarnation.
type Update struct {
	Entry     *Signed
	Heartbeat *Heartbeat
	Departure *Departure
	// Age is the sender's estimate of the milliseconds since the update was created. It is not signed.
	Age int64
}

// Peer returns the peer that the update is about.
func (u Update) Peer() id.PeerID {
	switch {
	case u.Departure != nil:
		return u.Departure.Peer
	case u.Entry != nil:
		return u.Entry.Peer
	default:
		return u.Heartbeat.Peer
	}
}

// Start returns the incarnation that the update is about.
func (u Update) Start() int64 {
	switch {
	case u.Departure != nil:
		return u.Departure.Start
	case u.Entry != nil:
		return u.Entry.Start
	default:
		return u.Heartbeat.Start
	}
}

// Verify checks all signatures. The caller must already have checked the entry's network ID.
func (u Update) Verify(network id.ID) error {
	if u.Departure != nil {
		return u.Departure.Verify(network)
	}
	if u.Entry != nil {
		if err := u.Entry.Verify(); err != nil {
			return err
		}
	}
	if u.Heartbeat != nil {
		return u.Heartbeat.Verify(network)
	}
	return nil
}

// Kinds of updates on the wire.
const (
	kindEntry              = 1
	kindHeartbeat          = 2
	kindDeparture          = 3
	kindEntryWithHeartbeat = 4
)

// minUpdate is the minimum encoded size of an update. The smallest update is a departure: kind, peer, two times,
// signature and age.
const minUpdate = 1 + id.Size + 2 + len(Signature{}) + 1

// Fields implements [wirefmt.Message].
func (u *Update) Fields(c *wirefmt.Coder) {
	kind := u.kind()
	wirefmt.Uint(c, &kind)
	if !c.Writes() {
		switch kind {
		case kindEntry:
			u.Entry = new(Signed)
		case kindHeartbeat:
			u.Heartbeat = new(Heartbeat)
		case kindDeparture:
			u.Departure = new(Departure)
		case kindEntryWithHeartbeat:
			u.Entry, u.Heartbeat = new(Signed), new(Heartbeat)
		default:
			c.Fail("unknown update kind %d", kind)
		}
	}
	if u.Entry != nil {
		u.Entry.Fields(c)
	}
	if u.Heartbeat != nil {
		u.Heartbeat.Fields(c)
	}
	if u.Departure != nil {
		u.Departure.Fields(c)
	}
	millis(c, &u.Age)
	if c.Err() == nil && kind == kindEntryWithHeartbeat && (u.Heartbeat.Peer != u.Entry.Peer || u.Heartbeat.Start != u.Entry.Start) {
		c.Fail("heartbeat and entry belong to different peers or incarnations")
	}
}

func (u *Update) kind() byte {
	switch {
	case u.Departure != nil:
		return kindDeparture
	case u.Entry == nil:
		return kindHeartbeat
	case u.Heartbeat == nil:
		return kindEntry
	default:
		return kindEntryWithHeartbeat
	}
}

// Size returns an upper bound of the encoded size.
func (u Update) Size() int {
	const small = 1 + id.Size + 4*8 + len(Signature{})
	if u.Entry == nil {
		return small
	}
	return small + 4 + len(u.Entry.Body) + len(Signature{})
}
