package overload

import (
	"cmp"
	"math"
	"time"
)

const (
	// costSample is the time over which the cost of a command is averaged. It is long enough that the clock's resolution and a
	// preemption matter little.
	costSample = 10 * time.Millisecond
	// batchesPerTimeout limits the time of a batch that has a call with a deadline, because its calls complete only at its end.
	batchesPerTimeout = 16
)

// Pacer measures the backlog of a replicated state machine for the [Queue] of one member. A queued call can still be dropped, whereas
// every member must apply a committed command even if its caller has given up. All members see the same committed commands, so they
// need no coordination.
//
// The zero value has measured nothing. It reads no clock, and is not safe for concurrent use.
type Pacer struct {
	pending     int           // committed commands that are not applied yet
	local       int           // commands of the local calls in flight
	uncommitted int           // local commands that are not committed yet
	timeout     time.Duration // of the latest local call with a deadline
	latency     estimate      // from the start of a local call until its commit
	foreign     float64       // share of the other members in the recent commits

	cost       estimate      // time per command
	busy       time.Duration // duration of the current sample
	commands   int           // commands in the current sample
	batchStart time.Duration // time at which the state machine began its current batch
}

// Flight describes a local call that a Pacer counts as in flight.
type Flight struct {
	started               time.Duration
	commands, uncommitted int
}

// Start counts a local call as in flight until Finish.
func (p *Pacer) Start(now time.Duration, c Call) Flight {
	p.local += c.Weight
	p.uncommitted += c.Weight
	p.timeout = cmp.Or(c.Timeout, p.timeout)
	return Flight{now, c.Weight, c.Weight}
}

// Finish removes a local call, whether or not it was committed.
func (p *Pacer) Finish(f Flight) {
	p.local -= f.commands
	p.uncommitted -= f.uncommitted
}

// Committed records commands that wait for the state machine. f is nil unless they belong to a local call in flight.
func (p *Pacer) Committed(now time.Duration, commands int, f *Flight) {
	if p.pending == 0 {
		p.batchStart = now
	}
	p.pending += commands
	// The members' commands arrive in batches, so the share is an average over the length of the backlog.
	weight := float64(commands) / float64(p.pending+p.uncommitted+1)
	p.foreign *= 1 - weight
	if f == nil {
		p.foreign += weight
		return
	}
	p.uncommitted -= f.uncommitted
	f.uncommitted = 0
	p.latency.addLatency(f.started, now)
}

// Applied records that the state machine has applied commands.
func (p *Pacer) Applied(now time.Duration, commands int, took time.Duration) {
	p.pending, p.batchStart = p.pending-commands, now
	p.commands += commands
	p.busy += took
	// Without the last condition, a few fast commands would not replace the cost of earlier slow ones.
	if p.busy >= costSample || p.pending == 0 {
		p.cost.add(p.busy / time.Duration(max(p.commands, 1)))
		p.busy, p.commands = 0, 0
	}
}

// BatchSize returns the number of commands, up to limit, that the state machine should apply before their calls are completed.
// perCommand must not include waits that a batch has only once, because smaller batches would then look more expensive.
func (p *Pacer) BatchSize(perCommand time.Duration, limit int) int {
	if p.timeout == 0 || perCommand <= 0 {
		return limit
	}
	return int(min(p.timeout/batchesPerTimeout/perCommand+1, time.Duration(limit)))
}

// ForgetIfDrained discards all measurements if no command is committed or in flight. Call it only while no call is queued.
func (p *Pacer) ForgetIfDrained() {
	if p.pending == 0 && p.local == 0 {
		*p = Pacer{}
	}
}

// Backlog describes the commands that precede a call that starts now. detached is the number of local commands that are in transit
// without a caller, and late is the work of the late calls.
func (p *Pacer) Backlog(now time.Duration, detached, late int) Backlog {
	b := Backlog{Work: p.pending + p.uncommitted + detached, Cost: p.cost.get()}
	if b.Cost > 0 && p.pending > 0 { // the commands of a batch are reported only at its end
		b.Work -= min(int((now-p.batchStart)/b.Cost), p.pending-1)
	}
	if p.local == 0 { // the next call must start without regard to the latency, or nothing would measure it again
		return b
	}
	b.Latency = p.latency.get()
	if b.Cost == 0 {
		return b
	}
	// A busy state machine applies this many commands during the latency, so the members have their shares of them in transit.
	inTransit := float64(b.Latency) / float64(b.Cost)
	share := max(1-p.foreign, 1/float64(b.Work+1)) // the new call is part of the backlog
	// Under overload, all members see the same room and fill it as this one does. Otherwise, the surplus is only a local burst.
	surplus := min(max(float64(p.uncommitted)-share*inTransit, 0), float64(late))
	b.Work += int((1 - share) * (inTransit + surplus/share))
	// A member with a smaller share leaves less time free, so it gains on the others until the shares are similar. Every member
	// allows for the commands that the others start before they see its own.
	b.Reserve = int(max(math.Sqrt(float64(p.pending)*float64(p.local)), inTransit))
	return b
}

// estimate is the lower of the last two samples of a duration, so a single stall or slow command does not raise it.
type estimate struct {
	samples [2]time.Duration
	taken   time.Duration // time of the latest sample of a latency
}

func (e *estimate) get() time.Duration { return min(e.samples[0], e.samples[1]) }

func (e *estimate) add(sample time.Duration) { e.samples = [2]time.Duration{e.samples[1], sample} }

// addLatency adds the latency of a call, unless the call was in flight during the latest sample, because one stall delays all such calls.
func (e *estimate) addLatency(started, now time.Duration) {
	if started >= e.taken {
		e.add(now - started)
		e.taken = now
	}
}
