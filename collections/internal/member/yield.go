package member

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Some pops and replacements must read their element first, on the condition that the collection does not change at all.
// Writes without a turn bypass the wait queue, and would starve them. Once such a write has defeated one of them, each member therefore
// delays its writes until that caller has left the wait queue.

// maxYield limits the delay after the caller has crashed. It allows for two attempts of a client at a round trip of 800 ms.
const maxYield = 4 * time.Second

// starvedWaiter is the latest caller to which writes yield. It is not part of the replicated state.
type starvedWaiter struct {
	turn     uint64
	deadline time.Time
}

// noteStarved records the caller of an applied command with a turn, if writes must yield to it.
func (m *stateMachine) noteStarved(c *replica.Command, res *replica.Result) {
	if res.Problem != replica.VersionConflict {
		return
	}
	// These conditions exclude most transactions, whose functions may be slow.
	isPop := len(c.Do) == 1 && c.Identity != nil && c.StartsWith(replica.Remove, replica.PopMin, replica.PopMax)
	isReplace := len(c.Do) == 1 && c.StartsWith(replica.Replace)
	isOverwrite := c.History == 0 && len(c.Do) > 0 // a transaction has a History
	yields := isPop || m.isLargeSwap(c) || ((isReplace || isOverwrite) && coding.HasOpaque(m.data.Schema().Types...))
	if last := m.instance.starved.Load(); yields && (last == nil || last.turn != c.Turn) {
		m.instance.starved.Store(&starvedWaiter{c.Turn, time.Now().Add(maxYield)})
	}
}

// isLargeSwap reports whether a command writes one row, and has no room for a check of that row's value.
func (m *stateMachine) isLargeSwap(c *replica.Command) bool {
	ops := c.Do
	if c.StartsWith(replica.SetTrace) {
		ops = ops[1:]
	}
	if len(ops) != 1 {
		return false
	}
	old, _ := m.data.Value(string(ops[0].Key))
	return engine.IsLargeSwap(&ops[0], old.Data)
}

// yieldToStarved delays a proposal while a starved caller is in the wait queue. It waits for one caller only, so that steady waiters
// do not starve the proposal in turn.
func (c *member) yieldToStarved(ctx context.Context, p *proposal) {
	w := c.instance.starved.Load()
	if w == nil || time.Now().After(w.deadline) || isUrgent(p.command) || slices.ContainsFunc(p.batch, isUrgent) {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, w.deadline)
	defer cancel()
	for {
		committed := c.group.When().Committed()
		if status, _ := c.waitStatus(replica.Command{Turn: w.turn}); !status.Queued {
			return
		}
		if _, err := committed.Changed(ctx); err != nil {
			return // the proposal reports a canceled context or a stopped group
		}
	}
}

// isUrgent reports whether a command belongs to a waiter, renews a lease that could expire during the delay, or fences a client's
// earlier write. The waiter may use that client, which sends no command until the fence is applied.
func isUrgent(cmd replica.Command) bool {
	isFence := cmd.Identity != nil && len(cmd.Do) == 0
	return cmd.Turn != 0 || cmd.StartsWith(replica.Extend) || isFence
}
