package monitor

import (
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// meter is one counter of one node.
type meter struct {
	node  id.PeerID
	thing id.ID // a group, a stream or a function
	count counter
	peer  id.PeerID // at the other end of a channel; zero: all together
	nth   int       // of several alike on the node, such as callers of one function
}

type counter uint8

const (
	commands counter = iota
	producers
	consumers
	handlers
	callers
	dropped counter = 1 << 7 // with one of the others: what was dropped, or has failed
)

// meterSpan is the least time over which a rate is taken: over shorter ones it jumps.
const meterSpan = 900 * time.Millisecond

// meters turn counters into rates.
type meters struct {
	all   map[meter]*reading
	round uint64
}

type reading struct {
	count uint64
	at    time.Time
	rate  float64 // per second, until then
	round uint64  // of the latest read
}

// begin starts a round: meters that are not read before its end are forgotten.
func (m *meters) begin() {
	if m.all == nil {
		m.all = make(map[meter]*reading)
	}
	m.round++
}

// read returns the rate of a counter that had a value at a time. The first value has the rate zero, and so does one that is
// less than the one before, as after a restart.
func (m *meters) read(k meter, count uint64, at time.Time) float64 {
	r := m.all[k]
	for r != nil && r.round == m.round {
		k.nth++
		r = m.all[k]
	}
	if r == nil || count < r.count {
		r = &reading{count: count, at: at}
		m.all[k] = r
	}
	if span := at.Sub(r.at); span >= meterSpan {
		r.rate = float64(count-r.count) / span.Seconds()
		r.count, r.at = count, at
	}
	r.round = m.round
	return r.rate
}

func (m *meters) end() {
	for k, r := range m.all {
		if r.round != m.round {
			delete(m.all, k)
		}
	}
}
