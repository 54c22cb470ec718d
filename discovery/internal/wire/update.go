package wire

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Update is one piece of news about one peer: an entry with or without its latest beat, a beat alone, or a departure.
// Either Depart is set, or at least one of Entry and Beat, which then speak of the same peer and incarnation.
type Update struct {
	Entry  *Signed
	Beat   *Beat
	Depart *Depart
	Age    int64 // milliseconds since the sign of life or the departure, as the sender knows it; not signed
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

// Verify checks all signatures. The network of an entry must have been compared before.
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

// minUpdate is the least size of an update, which is that of a departure: kind, peer, two times, signature, age.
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
			c.Fail("an update of kind %d", kind)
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
		c.Fail("a beat and an entry of different peers or incarnations")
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
