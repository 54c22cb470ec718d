// Package logread reads the items of a log. A member takes a [View] of its replica, and uses it to serve the requests [Locate]
// and [Batch]. A reader, which may be on another node, turns consecutive batches into items with a [Scan].
//
// Its tests are in package collections.
package logread

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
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

// AtTime returns the position before the first item whose time is at least t.
func AtTime(t time.Time) Position {
	p := Position{Kind: KindTime}
	switch {
	case t.After(time.Unix(0, math.MaxInt64)):
		p.Time = math.MaxInt64
	case t.After(time.Unix(0, 0)):
		p.Time = t.UnixNano()
	}
	return p
}

// String returns the text form of the position.
func (p Position) String() string {
	switch {
	case p.Kind == KindOldest:
		return "oldest"
	case p.Kind == KindNext:
		return "next"
	case p.Kind == KindTime:
		return time.Unix(0, p.Time).UTC().Format(time.RFC3339Nano)
	case p.Time == 0:
		return strconv.FormatUint(p.Offset, 10)
	default:
		return fmt.Sprintf("%d@%x", p.Offset, p.Time/int64(time.Millisecond))
	}
}
