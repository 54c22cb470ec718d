package wire

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Update is one gossip message about one peer: an entry with or without its latest heartbeat, a heartbeat alone, or a
// departure. If both Entry and Heartbeat are set, they belong to the same peer and incarnation.
type Update struct {
	Entry  *Signed
	Beat   *Beat
	Depart *Depart
	// Age is the sender's estimate of the milliseconds since the update was created. It is not signed.
	Age int64
}

// Peer returns the peer that the update is about.
func (u Update) Peer() id.PeerID {
	switch {
	case u.Depart != nil:
		return u.Depart.Peer
	case u.Entry != nil:
		return u.Entry.Peer
	default:
		return u.Beat.Peer
	}
}

// Start returns the incarnation that the update is about.
func (u Update) Start() int64 {
	switch {
	case u.Depart != nil:
		return u.Depart.Start
	case u.Entry != nil:
		return u.Entry.Start
	default:
		return u.Beat.Start
	}
}

// Verify checks all signatures. The caller must already have checked the entry's network ID.
func (u Update) Verify(network id.ID) error {
	if u.Depart != nil {
		return u.Depart.Verify(network)
	}
	if u.Entry != nil {
		if err := u.Entry.Verify(); err != nil {
			return err
		}
	}
	if u.Beat != nil {
		return u.Beat.Verify(network)
	}
	return nil
}

// Kinds of updates on the wire.
const (
	kindEntry         = 1
	kindBeat          = 2
	kindDepart        = 3
	kindEntryWithBeat = 4
)

// minUpdate is the minimum encoded size of an update. The smallest update is a departure: kind, peer, two times,
// signature and age.
const minUpdate = 1 + id.Size + 2 + len(Signature{}) + 1

// Fields implements [wirefmt.Message].
func (u *Update) Fields(c *wirefmt.Cursor) {
	kind := u.kind()
	wirefmt.Uint(c, &kind)
	if !c.Writes() {
		switch kind {
		case kindEntry:
			u.Entry = new(Signed)
		case kindBeat:
			u.Beat = new(Beat)
		case kindDepart:
			u.Depart = new(Depart)
		case kindEntryWithBeat:
			u.Entry, u.Beat = new(Signed), new(Beat)
		default:
			c.Fail("unknown update kind %d", kind)
		}
	}
	if u.Entry != nil {
		u.Entry.Fields(c)
	}
	if u.Beat != nil {
		u.Beat.Fields(c)
	}
	if u.Depart != nil {
		u.Depart.Fields(c)
	}
	moment(c, &u.Age)
	if c.Err() == nil && kind == kindEntryWithBeat && (u.Beat.Peer != u.Entry.Peer || u.Beat.Start != u.Entry.Start) {
		c.Fail("heartbeat and entry belong to different peers or incarnations")
	}
}

func (u *Update) kind() byte {
	switch {
	case u.Depart != nil:
		return kindDepart
	case u.Entry == nil:
		return kindBeat
	case u.Beat == nil:
		return kindEntry
	default:
		return kindEntryWithBeat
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
