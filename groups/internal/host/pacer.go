package host

import (
	"math"
	"time"

	"github.com/mosaik-go/mosaik/internal/policy/overload"
)

const (
	// costSample is the time in Apply over which the cost of a command is averaged.
	costSample = 10 * time.Millisecond
	// pacingTimeouts is how long pacing continues after it has last delayed a call, as a multiple of the call's timeout.
	pacingTimeouts = 4
)

// pacer keeps calls with a deadline in the window's queue while the state machine is the bottleneck. A queued call can still
// be dropped, whereas every member must apply a committed command even if its caller has given up. The pacer only delays calls.
//
// Pacing starts when the committed commands would use up the timeout of a call. The pacer then adapts the number of calls in
// flight so that they use up a third of it. All members see the same backlog, so they need no coordination.
//
// Group.mu guards the pacer.
type pacer struct {
	pending int // committed commands that are not applied yet

	costs    [2]time.Duration // time per command in the last two samples
	busy     time.Duration    // duration of the current sample
	commands int              // commands in the current sample

	until   time.Duration // end of pacing
	timeout time.Duration // longest timeout that the backlog has used up since pacing started
	limit   float64       // calls in flight
}

// cost returns a low estimate of the time per command, which a single slow command or a pause does not raise.
func (p *pacer) cost() time.Duration {
	return min(p.costs[0], p.costs[1])
}

// backlog estimates the time until the committed commands are applied.
func (p *pacer) backlog() time.Duration { return time.Duration(p.pending) * p.cost() }

// enqueue records tasks for the applier.
func (p *pacer) enqueue(tasks []applyTask) {
	for i := range tasks {
		for j := range tasks[i].run.Items {
			p.pending += tasks[i].run.Items[j].Count
		}
	}
}

// applied records that the state machine has applied commands.
func (p *pacer) applied(commands int, took time.Duration) {
	p.pending -= commands
	p.commands += commands
	p.busy += took
	if p.busy >= costSample || p.commands >= maxApplyBatch {
		p.costs = [2]time.Duration{p.costs[1], p.busy / time.Duration(max(p.commands, 1))}
		p.busy, p.commands = 0, 0
	}
}

// batchSize returns the number of commands to apply before their calls are completed. A large batch would complete all calls in
// flight at once, and leave the state machine idle until the next calls are committed.
func (p *pacer) batchSize(now time.Duration) int {
	if now >= p.until {
		return maxApplyBatch
	}
	return int(min(p.timeout/16/max(p.cost(), 1)+1, maxApplyBatch))
}

// paces reports whether the limit applies to a call. Calls with much more time are not at risk.
func (p *pacer) paces(now time.Duration, c overload.Call) bool {
	return now < p.until && c.Timeout > 0 && c.Timeout/2 <= p.timeout
}

// start starts pacing calls with the timeout of c, or continues it.
func (p *pacer) start(now time.Duration, c overload.Call, inFlight int) {
	if !p.paces(now, c) {
		p.timeout, p.limit = c.Timeout, float64(max(inFlight, 1))
	}
	p.until = now + pacingTimeouts*p.timeout
}

// allows reports whether a call may start.
func (p *pacer) allows(now time.Duration, c overload.Call, inFlight int) bool {
	if c.Timeout == 0 {
		return true
	}
	exceedsLimit := p.paces(now, c) && inFlight >= int(p.limit)
	if !exceedsLimit && p.backlog() <= c.Timeout {
		return true
	}
	p.start(now, c, inFlight)
	if backlog := p.backlog(); backlog > max(c.Timeout, p.timeout) { // the steps of served are too small for this excess
		p.limit = max(float64(inFlight)*float64(p.timeout/3)/float64(backlog), 1)
	}
	return false
}

// served adapts the limit after a local call was applied. A full round of calls scales the limit by at most two. A small limit
// grows by the square root of the commands that the backlog has room for instead, so that the shares of the members converge.
func (p *pacer) served(now time.Duration, c overload.Call, inFlight int) {
	backlog, target := p.backlog(), c.Timeout/3+1
	if backlog > target && now-c.Started > c.Timeout-c.Timeout/10 {
		p.start(now, c, inFlight)
	}
	if p.paces(now, c) {
		step := float64(target-backlog) / float64(max(target, backlog))
		if step < 0 {
			p.limit = min(p.limit, float64(inFlight+1))
		} else if cost := p.cost(); cost > 0 {
			step = max(step, math.Sqrt(float64(target-backlog)/float64(cost))/p.limit)
		}
		p.limit = max(p.limit+step, 1)
	}
}
