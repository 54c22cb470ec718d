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
	last  time.Duration // time of the latest
}

// Pass describes a call that a meter counts as in flight.
type Pass struct {
	Call
	started time.Duration
	before  results // at the start
}

// meter estimates the backlog of a server from the results of the calls in flight. The zero value has none in flight.
type meter struct {
	backlog Backlog // Cost and Latency are zero unless there is an overload
	served  results
	spacing time.Duration // average time between results while the latest served call was in flight
	fastest time.Duration // lowest latency of a served call
}

// start counts a call as in flight.
func (m *meter) start(now time.Duration, c Call) Pass {
	m.add(1)
	return Pass{c, now, m.served}
}

// add changes the number of calls in flight. The reserve equals that number, so under overload calls take half of their timeout.
func (m *meter) add(calls int) {
	m.backlog.Work += calls
	m.backlog.Reserve = m.backlog.Work
}

// finish ends a call in flight. queued is the number of calls that have not started.
//
// The spacing of results equals the cost of a call only if the server is the bottleneck, so it counts only after a miss. It then
// never rises without another miss: holding calls back also widens the spacing, which would hold back further calls.
func (m *meter) finish(now time.Duration, p Pass, o Outcome, queued int) {
	b := &m.backlog
	m.add(-1)
	noOtherResult := m.served == p.before
	switch {
	case o == Served && b.Work == 0 && (noOtherResult || queued == 0): // the call has met no backlog, or has left none
		*m = meter{}
	case o == Served:
		m.served = results{m.served.count + 1, now}
		took, count := now-p.started, time.Duration(m.served.count-p.before.count)
		// The server has also worked on the first of these results before the call started, unless it was idle.
		m.spacing = min((took+min(p.started-p.before.last, took/count))/count, took)
		m.fastest = min(cmp.Or(m.fastest, took), took)
		b.Cost, b.Latency = min(b.Cost, m.spacing), took
		if overloaded := b.Cost > 0 && queued > 0; !overloaded {
			b.Cost, b.Latency = 0, 0
		}
	case o != Missed:
	case p.Timeout <= m.fastest: // such a timeout is missed at any load
	case noOtherResult: // a stall says nothing about the cost
	default:
		b.Cost = m.spacing
	}
}
