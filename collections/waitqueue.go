package collections

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// turns issues the turns of a handle's callers, which order them in the collection's wait queue; see [replica.NewTurn].
type turns struct {
	// handle is a random number that identifies the handle in its turns.
	handle uint64
	// last is the time of the latest turn, in Unix microseconds.
	last atomic.Uint64

	// releaseGrant releases a lock that was granted to a caller that has given up. It is nil for other kinds.
	releaseGrant func(ctx context.Context, key replica.Text, token uint64)

	// mu guards the following fields.
	mu sync.Mutex
	// abandoned holds the turns that may still be in the wait queue. A goroutine removes them while the slice is not
	// empty.
	abandoned []queuedTurn
	// overflow holds the keys of the turns that did not fit into abandoned.
	overflow map[replica.Text]bool
}

// queuedTurn is a turn in a wait queue.
type queuedTurn struct {
	turn uint64
	// key selects the wait queue of a keyed lock. It is empty for other kinds.
	key replica.Text
	// keepGrant is set if a lock that was granted to the turn must not be released when the turn is abandoned.
	keepGrant bool
}

// newTurn returns a turn behind all callers that are already waiting.
func (c *collection) newTurn() uint64 {
	for {
		last := c.turns.last.Load()
		next := max(uint64(max(c.backend.now(), 0)/1000), last+1)
		if c.turns.last.CompareAndSwap(last, next) {
			return replica.NewTurn(next, c.turns.handle)
		}
	}
}

// A waiting caller probes the callers ahead of it after probeDelay, by sending its command again. Each probed handle
// must respond with a command (see [replica.WaitStatus]), or its callers are removed from the wait queue. Each waiting
// handle waits probeStagger longer than the handle ahead of it, so that only the first handle probes.
const (
	probeDelay   = 500 * time.Millisecond
	probeStagger = 20 * time.Millisecond
)

// awaitTurn waits until a rejected command should be sent again: when no caller is ahead of it, when the callers ahead
// must be probed, or when a probe must be answered. A Grant also waits until its key is free.
func (c *replicaView) awaitTurn(ctx context.Context, cmd *replica.Command) error {
	var first uint64    // turn of the first caller ahead
	var since time.Time // when that caller became able to proceed
	var keyEvents <-chan struct{}
	if c.kind == kindKeyedLock { // the commands on other keys must not wake every waiter
		events, stop := c.instance.keys.watch(string(cmd.Do[0].Key))
		defer stop()
		keyEvents = events
	}
	for {
		committed := c.group.When().Committed()
		var until int64
		var ahead replica.WaitStatus
		c.backend.inspect(func(m *stateMachine) {
			if c.kind.isLock() {
				until = heldUntil(m, cmd.Do[0].Key)
			}
			ahead = m.data.WaitStatus(cmd)
		})
		left := time.Duration(0)
		if until != 0 {
			left = time.Duration(until - c.now())
		}
		if left > 0 {
			first = 0
		} else {
			if ahead.First == 0 {
				return nil
			}
			if ahead.First != first {
				first, since = ahead.First, time.Now()
			}
			left = time.Until(since.Add(probeDelay))
			if ahead.Deadline != 0 {
				left = time.Duration(ahead.Deadline - c.now())
			}
			left += time.Duration(ahead.Handles-1) * probeStagger
			if ahead.RespondAt != 0 {
				left = min(left, time.Duration(ahead.RespondAt-c.now()))
			}
			if left <= 0 {
				return nil
			}
		}
		if keyEvents != nil {
			backoff.SleepOrWake(ctx, min(left, pollInterval), keyEvents)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			continue
		}
		wait, cancel := context.WithTimeout(ctx, left)
		_, err := committed.Changed(wait)
		cancel()
		if err != nil && wait.Err() == nil || ctx.Err() != nil {
			return err
		}
	}
}

// maxAbandoned limits the number of turns that await removal. Beyond it, all callers of the handle are removed from the
// wait queue, and those that are still waiting reenter it with their next command.
const maxAbandoned = 4096

// abandonTurn removes a turn from the wait queue in the background. It retries until the group responds, because the
// handle's other callers keep all of its turns alive, and an abandoned turn would block the wait queue.
func (c *collection) abandonTurn(turn queuedTurn) {
	t := &c.turns
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.abandoned) == maxAbandoned {
		if t.overflow == nil {
			t.overflow = make(map[replica.Text]bool)
		}
		t.overflow[turn.key] = true
		return
	}
	t.abandoned = append(t.abandoned, turn)
	if len(t.abandoned) == 1 {
		c.background(c.removeAbandoned)
	}
}

// removeAbandoned removes abandoned turns from the wait queue until none is left or the handle is closed.
func (c *collection) removeAbandoned() {
	t := &c.turns
	for more := true; more; {
		t.mu.Lock()
		batch, overflow := slices.Clone(t.abandoned), t.overflow
		t.overflow = nil
		t.mu.Unlock()
		leaving := batch
		for _, key := range slices.Sorted(maps.Keys(overflow)) {
			leaving = append(leaving, queuedTurn{turn: replica.NewTurn(0, t.handle), key: key})
		}
		for chunk := range slices.Chunk(leaving, maxLeaveBatch) {
			if !c.retry(c.lifetime, func(ctx context.Context) error { return c.leaveWaitQueues(ctx, chunk) }) {
				return
			}
		}
		t.mu.Lock()
		t.abandoned = t.abandoned[len(batch):]
		if t.overflow != nil && len(t.abandoned) == 0 {
			t.abandoned = batch[:1] // another round removes the turns that did not fit
		}
		more = len(t.abandoned) > 0
		t.mu.Unlock()
	}
}

// maxLeaveBatch keeps the commands of leaveWaitQueues within the size limit of a call, even with the longest lock keys.
const maxLeaveBatch = 100

// leaveWaitQueues removes turns from their wait queues, and releases the locks that were granted to them.
func (c *collection) leaveWaitQueues(ctx context.Context, turns []queuedTurn) error {
	cmds := make([]replica.Command, len(turns))
	for i, t := range turns {
		cmds[i] = replica.LeaveCommand(t.turn, t.key)
	}
	// The group applies a node's commands in order, so the callers' commands are applied before these or never.
	results, err := c.backend.applyMany(ctx, cmds...)
	if errors.Is(err, groups.ErrUnsupportedByMember) { // v0.2 has no wait queue
		return nil
	}
	for i, a := range results {
		if a.Token != 0 && a.Turn == turns[i].turn && !turns[i].keepGrant && c.turns.releaseGrant != nil {
			c.turns.releaseGrant(ctx, turns[i].key, a.Token)
		}
	}
	return err
}

// pending returns the abandoned turns that may still be in the wait queue.
func (t *turns) pending() []queuedTurn {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.abandoned)
}

// retry calls try with backoff until it succeeds. It returns false if ctx is done or the group stops first.
func (c *collection) retry(ctx context.Context, try func(context.Context) error) bool {
	policy := backoff.Exponential(10*time.Millisecond, time.Second)
	for failures := 1; try(ctx) != nil; failures++ {
		if !c.backend.sleep(ctx, policy.Delay(failures, rand.Float64())) {
			return false
		}
	}
	return true
}
