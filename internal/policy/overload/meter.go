package overload

import (
	"cmp"
	"time"
)

// Outcome is the way in which a call that has started ends.
type Outcome uint8

// The outcomes.
const (
	Failed Outcome = iota // for a reason that says nothing about the load
	Served
	Missed // its deadline has passed
)

// Pass describes a call that a meter counts as in flight.
type Pass struct {
	Call
	started time.Duration
	served  int // meter.served at the start
}

// meter estimates the backlog of a server from the results of the calls in flight. The zero value has none in flight.
type meter struct {
	backlog Backlog       // Cost is zero unless there is an overload
	served  int           // calls served so far
	spacing time.Duration // average time between results while the latest served call was in flight
	fastest time.Duration // lowest latency of a served call
}

// start counts a call as in flight.
func (m *meter) start(now time.Duration, c Call) Pass {
	m.backlog.Work++
	return Pass{c, now, m.served}
}

// finish ends a call in flight. late is the number of late calls in the queue.
//
// The spacing of results equals the cost of a call only if the server is the bottleneck, so it counts only after a miss. It then
// never rises without another miss: holding calls back also widens the spacing, which would hold back further calls.
func (m *meter) finish(now time.Duration, p Pass, o Outcome, late int) {
	b := &m.backlog
	b.Work--
	switch {
	case o == Served:
		m.served++
		b.Latency = now - p.started
		m.fastest = min(cmp.Or(m.fastest, b.Latency), b.Latency)
		m.spacing = b.Latency / time.Duration(m.served-p.served)
		b.Cost = min(b.Cost, m.spacing)
		if late == 0 {
			b.Cost = 0
		}
	case o != Missed:
	case p.Timeout <= m.fastest: // such a timeout is missed at any load
	case m.served == p.served: // a stall says nothing about the cost
	default:
		b.Cost = m.spacing
	}
}
