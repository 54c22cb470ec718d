package host

import "time"

// costSample is the time in Apply over which the cost of a command is averaged. It also limits a batch of slow commands, whose calls
// complete only at its end.
const costSample = 10 * time.Millisecond

// pacer measures the backlog of the state machine, so that the window can hold back calls that would be applied too late. A queued
// call can still be dropped, whereas every member must apply a committed command even if its caller has given up. All members see
// the same committed commands, so they need no coordination.
//
// Group.mu guards the pacer.
type pacer struct {
	pending     int           // committed commands that are not applied yet
	uncommitted int           // commands of local calls in flight that are not committed yet
	latency     time.Duration // from the start of the latest committed local call until its commit

	costs    [2]time.Duration // time per command in the last two samples
	busy     time.Duration    // duration of the current sample
	commands int              // commands in the current sample
}

// cost returns a low estimate of the time per command, which a single slow command or a pause does not raise.
func (p *pacer) cost() time.Duration { return min(p.costs[0], p.costs[1]) }

// applied records that the state machine has applied commands.
func (p *pacer) applied(commands int, took time.Duration) {
	p.pending -= commands
	p.commands += commands
	p.busy += took
	// Without the last condition, a few fast commands would not replace the cost of earlier slow ones.
	if p.busy >= costSample || p.commands >= maxApplyBatch || p.pending == 0 {
		p.costs = [2]time.Duration{p.costs[1], p.busy / time.Duration(max(p.commands, 1))}
		p.busy, p.commands = 0, 0
	}
}

// batchSize returns the number of commands to apply before their calls are completed.
func (p *pacer) batchSize() int { return int(min(costSample/max(p.cost(), 1)+1, maxApplyBatch)) }
