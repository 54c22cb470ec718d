package wire

import (
	"math/bits"
	"time"
)

// Delays describes how slow the sender of a Hello is. It takes eight bits of the Condition.
// Each duration is rounded down to zero or to MinDelay times a power of two, so it rarely changes.
type Delays struct {
	Sync time.Duration // from a write to the log until it is durable
	Lag  time.Duration // from the commit of an entry until it is applied
}

// The range of a duration in Delays.
const (
	MinDelay = 200 * time.Millisecond
	MaxDelay = MinDelay << (delayMask - 1)
)

const (
	syncShift = 32
	lagShift  = 36
	delayMask = 0xf
)

// Condition encodes the delays.
func (d Delays) Condition() Condition {
	encode := func(d time.Duration) Condition { return Condition(bits.Len64(uint64(min(d, MaxDelay) / MinDelay))) }
	return HasDelays | encode(d.Sync)<<syncShift | encode(d.Lag)<<lagShift
}

// Delays decodes the delays. They are zero without HasDelays.
func (c Condition) Delays() Delays {
	decode := func(c Condition) time.Duration { return MinDelay * (1 << (c & delayMask) / 2) }
	return Delays{Sync: decode(c >> syncShift), Lag: decode(c >> lagShift)}
}
