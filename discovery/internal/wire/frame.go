package wire

import (
	"fmt"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Maximum sizes of frame bodies, in bytes.
const (
	MaxGossipFrame = MaxEntryBytes + 8<<10 // fits an entry of the maximum size
	MaxSyncFrame   = 256 << 10
)

// Limits on the lengths of lists in frames.
const (
	MaxUpdates = 1024
	MaxWants   = 64
	MaxRows    = 4096
	MaxBuckets = 1 << 14
	minBuckets = 16

	MaxNeighbors = 256
)

// Frame is a decoded frame: a [*Greeting], [Updates], [Wants], [KeepAlive], [Neighbors], [*Open], [*Rows],
// [*Prefixes] or [Done].
type Frame interface{ Append(dst []byte) []byte }

const (
	frameGreeting  = 1
	frameUpdates   = 2
	frameWants     = 3
	frameKeepAlive = 4
	frameOpen      = 5
	frameRows      = 6
	framePrefixes  = 7
	frameDone      = 8
	frameNeighbors = 9
)

// Greeting is the first frame that each side sends on a gossip link.
type Greeting struct {
	// Isolated is true if the sender has no other neighbor.
	Isolated bool
	// Clock is the sender's wall clock, in Unix milliseconds.
	Clock int64
	// Self is the sender's entry.
	Self Update
}

// Updates is an unordered batch of updates.
type Updates []Update

// Wants requests the entries of the listed peers.
type Wants []id.PeerID

// KeepAlive is an empty frame that keeps an idle link from timing out.
type KeepAlive struct{}

// Neighbors lists the peers to which the sender sends its own heartbeats. It replaces the previous list on the link.
type Neighbors []id.PeerID

// Done marks the end of one side's turn in a sync.
type Done struct{}

// Append implements [Frame].
func (g *Greeting) Append(dst []byte) []byte { return wirefmt.Append(append(dst, frameGreeting), g) }

// Append implements [Frame].
func (u Updates) Append(dst []byte) []byte { return wirefmt.Append(append(dst, frameUpdates), &u) }

// Append implements [Frame].
func (w Wants) Append(dst []byte) []byte { return wirefmt.Append(append(dst, frameWants), &w) }

// Append implements [Frame].
func (KeepAlive) Append(dst []byte) []byte { return append(dst, frameKeepAlive) }

// Append implements [Frame].
func (n Neighbors) Append(dst []byte) []byte { return wirefmt.Append(append(dst, frameNeighbors), &n) }

// Append implements [Frame].
func (Done) Append(dst []byte) []byte { return append(dst, frameDone) }

// Fields implements [wirefmt.Message].
func (g *Greeting) Fields(c *wirefmt.Coder) {
	c.Bool(&g.Isolated)
	millis(c, &g.Clock)
	g.Self.Fields(c)
	if g.Self.Entry == nil {
		c.Fail("greeting without an entry")
	}
}

// Fields implements [wirefmt.Message].
func (u *Updates) Fields(c *wirefmt.Coder) {
	wirefmt.List(c, (*[]Update)(u), MaxUpdates, minUpdate, (*Update).Fields)
}

// Fields implements [wirefmt.Message].
func (w *Wants) Fields(c *wirefmt.Coder) {
	wirefmt.List(c, (*[]id.PeerID)(w), MaxWants, id.Size, func(p *id.PeerID, c *wirefmt.Coder) { c.Array(p[:]) })
}

// Fields implements [wirefmt.Message].
func (n *Neighbors) Fields(c *wirefmt.Coder) {
	wirefmt.List(c, (*[]id.PeerID)(n), MaxNeighbors, id.Size, func(p *id.PeerID, c *wirefmt.Coder) { c.Array(p[:]) })
}

// Decode decodes the body of a frame.
func Decode(body []byte) (Frame, error) {
	if len(body) == 0 {
		return nil, fmt.Errorf("%w: empty frame", wirefmt.ErrMalformed)
	}
	c := wirefmt.From(body[1:])
	var f Frame
	switch body[0] {
	case frameGreeting:
		g := new(Greeting)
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
	case frameKeepAlive:
		f = KeepAlive{}
	case frameNeighbors:
		n := Neighbors{}
		n.Fields(&c)
		f = n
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
