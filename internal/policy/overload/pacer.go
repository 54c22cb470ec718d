package overload

import (
	"math"
	"time"
)

// CostSample is the time over which a Pacer averages the cost of a command. It is long enough that the clock's resolution and a
// preemption matter little. A batch of slow commands should not take longer, because its calls complete only at its end.
const CostSample = 10 * time.Millisecond

// Pacer measures the backlog of a replicated state machine for the [Queue] of one member. A queued call can still be dropped, whereas
// every member must apply a committed command even if its caller has given up. All members see the same committed commands, so they
// need no coordination.
//
// The zero value has measured nothing. It reads no clock, and is not safe for concurrent use.
type Pacer struct {
	pending     int           // committed commands that are not applied yet
	local       int           // commands of the local calls in flight
	uncommitted int           // those of them that are not committed yet
	latency     time.Duration // from the start of the latest committed local call until its commit
	foreign     float64       // share of the other members in the recent commits

	costs    [2]time.Duration // time per command in the last two samples
	busy     time.Duration    // duration of the current sample
	commands int              // commands in the current sample
}

// Flight describes a local call that a Pacer counts as in flight.
type Flight struct {
	started               time.Duration
	commands, uncommitted int
}

// Start counts a local call as in flight until Finish.
func (p *Pacer) Start(now time.Duration, commands int) Flight {
	p.local += commands
	p.uncommitted += commands
	return Flight{now, commands, commands}
}

// Finish ends a local call, whether or not it was committed.
func (p *Pacer) Finish(f Flight) {
	p.local -= f.commands
	p.uncommitted -= f.uncommitted
}

// Committed records commands that wait for the state machine. f is nil unless they belong to a local call in flight.
func (p *Pacer) Committed(now time.Duration, commands int, f *Flight) {
	p.pending += commands
	// The members' commands arrive in batches, so the share is an average over the length of the backlog.
	weight := float64(commands) / float64(p.pending+p.uncommitted+1)
	p.foreign *= 1 - weight
	if f == nil {
		p.foreign += weight
		return
	}
	p.uncommitted -= f.uncommitted
	p.latency, f.uncommitted = now-f.started, 0
}

// Applied records that the state machine has applied commands.
func (p *Pacer) Applied(commands int, took time.Duration) {
	p.pending -= commands
	p.commands += commands
	p.busy += took
	// Without the last condition, a few fast commands would not replace the cost of earlier slow ones.
	if p.busy >= CostSample || p.pending == 0 {
		p.costs = [2]time.Duration{p.costs[1], p.busy / time.Duration(max(p.commands, 1))}
		p.busy, p.commands = 0, 0
	}
}

// ForgetIfDrained discards all measurements if no command is committed or in flight. Call it only while no call is queued.
func (p *Pacer) ForgetIfDrained() {
	if p.pending == 0 && p.local == 0 {
		*p = Pacer{}
	}
}

// Backlog describes the commands that precede a call that starts now. detached is the number of local commands that are in transit
// without a caller, and late is the work of the late calls.
func (p *Pacer) Backlog(detached, late int) Backlog {
	// The lower of two samples is not raised by a single slow command or a pause.
	b := Backlog{Work: p.pending + p.uncommitted + detached, Cost: min(p.costs[0], p.costs[1])}
	if p.local == 0 { // the next call must start without regard to the latency, or nothing would measure it again
		return b
	}
	b.Latency = p.latency
	if b.Cost == 0 {
		return b
	}
	// A busy state machine applies this many commands during the latency, so the members have their shares of them in transit.
	inTransit := float64(p.latency) / float64(b.Cost)
	share := max(1-p.foreign, 1/float64(b.Work+1)) // the new call is part of the backlog
	// Under overload, all members see the same room and fill it as this one does. Otherwise, its surplus is only a burst of its own.
	surplus := min(max(float64(p.uncommitted)-share*inTransit, 0), float64(late))
	b.Work += int((1 - share) * (inTransit + surplus/share))
	// A member with a smaller share leaves less time free, so it gains on the others until the shares are similar. Every member
	// allows for the commands that the others start before they see its own.
	b.Reserve = int(max(math.Sqrt(float64(p.pending)*float64(p.local)), inTransit))
	return b
}
