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

// results describes the calls that were served so far.
type results struct {
	count int
	last  time.Duration // time of the latest, or of the first start if there is none
}

// Pass describes a call that a meter counts as in flight.
type Pass struct {
	Call
	started time.Duration
	before  results // of the meter at the start
}

// meter estimates the backlog of a server from the results of the calls in flight. The zero value has none in flight.
type meter struct {
	backlog Backlog // Cost is zero unless there is an overload
	served  results
	spacing time.Duration // average time between results while the latest served call was in flight
	fastest time.Duration // lowest latency of a served call
}

// start counts a call as in flight.
func (m *meter) start(now time.Duration, c Call) Pass {
	m.add(1)
	m.served.last = cmp.Or(m.served.last, now)
	return Pass{c, now, m.served}
}

// add changes the number of calls in flight. The reserve equals that number, so under overload calls take half of their timeout.
func (m *meter) add(calls int) {
	m.backlog.Work += calls
	m.backlog.Reserve = m.backlog.Work
}

// finish ends a call in flight. late is the work of the late calls in the queue.
//
// The spacing of results equals the cost of a call only if the server is the bottleneck, so it counts only after a miss. It then
// never rises without another miss: holding calls back also widens the spacing, which would hold back further calls.
func (m *meter) finish(now time.Duration, p Pass, o Outcome, late int) {
	b := &m.backlog
	m.add(-1)
	switch {
	case o == Served && b.Work == 0: // only a result shows that the backlog has drained, because missed calls stay in it
		*m = meter{}
	case o == Served:
		m.served = results{m.served.count + 1, now}
		b.Latency = now - p.started
		m.fastest = min(cmp.Or(m.fastest, b.Latency), b.Latency)
		m.spacing = (now - p.before.last) / time.Duration(m.served.count-p.before.count)
		b.Cost = min(b.Cost, m.spacing)
		if late == 0 {
			b.Cost = 0
		}
	case o != Missed:
	case p.Timeout <= m.fastest: // such a timeout is missed at any load
	case m.served == p.before: // a stall says nothing about the cost
	default:
		b.Cost = m.spacing
	}
}
