package wire

import (
	"fmt"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Longest frame bodies.
const (
	MaxGossipFrame = MaxEntryBytes + 8<<10 // an entry of the largest size fits
	MaxSyncFrame   = 256 << 10
)

// Bounds of lists in frames.
const (
	MaxUpdates = 1024
	MaxWants   = 64
	MaxRows    = 4096
	MaxBuckets = 1 << 14
	minBuckets = 16
)

// Frame is one decoded frame: a [*Greet], [Updates], [Wants], [Alive], [*Open], [*Rows], [*Prefixes] or [Done].
type Frame interface{ Append(dst []byte) []byte }

const (
	frameGreet    = 1
	frameUpdates  = 2
	frameWants    = 3
	frameAlive    = 4
	frameOpen     = 5
	frameRows     = 6
	framePrefixes = 7
	frameDone     = 8
)

// Greet is the first frame of each side on a gossip link.
type Greet struct {
	Lonely bool   // the sender has no other neighbour
	Clock  int64  // the sender's wall clock, milliseconds since the Unix epoch
	Self   Update // the sender's own entry
}

// Updates is news, in no particular order.
type Updates []Update

// Wants asks for the entries of peers.
type Wants []id.PeerID

// Alive says nothing; it keeps a quiet link from being taken for dead.
type Alive struct{}

// Done ends what a side of a sync has to say.
type Done struct{}

// Append implements [Frame].
func (g *Greet) Append(dst []byte) []byte { return wirefmt.Append(append(dst, frameGreet), g) }

// Append implements [Frame].
func (u Updates) Append(dst []byte) []byte { return wirefmt.Append(append(dst, frameUpdates), &u) }

// Append implements [Frame].
func (w Wants) Append(dst []byte) []byte { return wirefmt.Append(append(dst, frameWants), &w) }

// Append implements [Frame].
func (Alive) Append(dst []byte) []byte { return append(dst, frameAlive) }

// Append implements [Frame].
func (Done) Append(dst []byte) []byte { return append(dst, frameDone) }

// Fields implements [wirefmt.Message].
func (g *Greet) Fields(c *wirefmt.Cursor) {
	c.Bool(&g.Lonely)
	moment(c, &g.Clock)
	if g.Self.Fields(c); g.Self.Entry == nil {
		c.Fail("a greeting without an entry")
	}
}

// Fields implements [wirefmt.Message].
func (u *Updates) Fields(c *wirefmt.Cursor) {
	wirefmt.List(c, (*[]Update)(u), MaxUpdates, minUpdate, (*Update).Fields)
}

// Fields implements [wirefmt.Message].
func (w *Wants) Fields(c *wirefmt.Cursor) {
	wirefmt.List(c, (*[]id.PeerID)(w), MaxWants, id.Size, func(p *id.PeerID, c *wirefmt.Cursor) { c.Array(p[:]) })
}

// Decode reads the body of a frame.
func Decode(body []byte) (Frame, error) {
	if len(body) == 0 {
		return nil, fmt.Errorf("%w: an empty frame", wirefmt.ErrMalformed)
	}
	c := wirefmt.From(body[1:])
	var f Frame
	switch body[0] {
	case frameGreet:
		g := new(Greet)
		g.Fields(&c)
		f = g
	case frameUpdates:
		u := Updates{}
		u.Fields(&c)
		f = u
	case frameWants:
		w := Wants{}
		w.Fields(&c)
		f = w
	case frameAlive:
		f = Alive{}
	case frameOpen:
		o := new(Open)
		o.Fields(&c)
		f = o
	case frameRows:
		r := new(Rows)
		r.Fields(&c)
		f = r
	case framePrefixes:
		p := new(Prefixes)
		p.Fields(&c)
		f = p
	case frameDone:
		f = Done{}
	default:
		c.Fail("unknown frame %d", body[0])
	}
	if err := c.End(); err != nil {
		return nil, err
	}
	return f, nil
}
