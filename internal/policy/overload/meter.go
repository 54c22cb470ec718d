package overload

import (
	"cmp"
	"time"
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
	share   Share   // set by a Gate
}

// meter estimates the backlog of a server from the results of the calls in flight. The zero value has none in flight.
//
// The spacing of results equals the cost of a call only if the server is the bottleneck, so it counts only if calls keep missing
// their deadlines. The cost never rises above its value at the latest miss: holding calls back also widens the spacing, which would
// hold back further calls.
type meter struct {
	inFlight      int
	served        results
	spacing       time.Duration // average time between results while a recently served call was in flight
	fastest       time.Duration // lowest latency of a served call
	firstMiss     time.Duration // start of the current series of missed deadlines, or zero
	cost, latency time.Duration // zero unless there is an overload
	maxCost       time.Duration // lowest spacing since the miss that has set the cost
}

// backlog reserves as much as is in flight, so under overload calls take half of their timeout.
func (m *meter) backlog() Backlog { return Backlog{m.inFlight, m.inFlight, m.cost, m.latency} }

// start counts a call as in flight.
func (m *meter) start(now time.Duration, c Call) Pass {
	m.inFlight++
	return Pass{Call: c, started: now, before: m.served}
}

// serve records the result of a call that is no longer in flight. queued is the number of calls that have not started.
func (m *meter) serve(now time.Duration, p Pass, queued int) {
	m.served = results{m.served.count + 1, now}
	took, count := now-p.started, time.Duration(m.served.count-p.before.count)
	// The server has also worked on the first of these results before the call started, unless it was idle.
	spacing, latency := min((took+min(p.started-p.before.last, took/count))/count, took), took
	if p.Timeout == 0 { // the call may have waited through a pause of any length, so it cannot raise an estimate
		spacing, latency = min(spacing, cmp.Or(m.spacing, spacing)), min(latency, m.latency)
	}
	m.spacing, m.latency, m.fastest = spacing, latency, min(cmp.Or(m.fastest, took), took)
	// A call that has waited less than the cost refutes it, but may only have been lucky, so each such call halves the cost at most.
	waited := took - m.fastest
	m.maxCost = min(m.maxCost, m.spacing)
	m.cost = min(m.cost, m.spacing, max(waited, (m.cost+1)/2))
	if count > 1 && p.Timeout > 0 { // a call that has waited for others shows how much of that was luck
		m.cost = max(m.cost, min(m.maxCost, waited/count))
	}
	if m.inFlight == 0 && (count == 1 || queued == 0) { // the call has met no backlog, or has left none
		*m = meter{served: m.served}
	} else if m.cost == 0 || queued == 0 {
		m.cost, m.maxCost, m.latency = 0, 0, 0
		if p.Timeout > 0 && p.before.last > m.firstMiss+p.Timeout { // the misses have not persisted
			m.firstMiss = 0
		}
	}
}

// miss records that a call has missed its deadline. A pause of up to two timeouts affects no call that starts after its first miss.
func (m *meter) miss(now time.Duration, p Pass) {
	switch {
	case p.Timeout <= m.fastest: // such a timeout is missed at any load
	case m.firstMiss == 0:
		m.firstMiss = now
	case p.started > m.firstMiss:
		m.cost, m.maxCost = m.spacing, m.spacing
	}
}
