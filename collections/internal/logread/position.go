// Package logread reads the items of a log. A member takes a [View] of its replica, and uses it to serve the requests [Locate]
// and [Batch]. A reader, which may be on another node, turns consecutive batches into items with a [Scan].
package logread

import (
	"math"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Position is a place in a log, between two items.
type Position struct {
	Kind   Kind
	Offset uint64
	// Time is in Unix nanoseconds. With an offset, it is the time of the previous item, or zero if that is unknown.
	Time int64
}

// Kind describes how a Position selects its place.
type Kind uint8

// The kinds. The numbers are part of the protocol.
const (
	KindOldest Kind = iota
	KindNext
	KindOffset
	KindTime
)

// AtOffset returns the position before the item with an offset. Offset 0 is the same as 1.
func AtOffset(offset uint64) Position { return Position{Kind: KindOffset, Offset: max(offset, 1)} }

// Fields implements [wirefmt.Message].
func (p *Position) Fields(c *wirefmt.Coder) {
	wirefmt.Byte(c, &p.Kind)
	if p.Kind > KindTime {
		c.Fail("invalid kind of position %d", p.Kind)
	}
	wirefmt.Uint(c, &p.Offset)
	wirefmt.Int(c, &p.Time, math.MaxInt64)
}
