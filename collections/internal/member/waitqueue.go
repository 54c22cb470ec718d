package member

import (
	"context"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/timeouts"
)

// A waiting caller probes the callers ahead of it after probeDelay, by sending its command again. Each probed handle
// must respond with a command (see [replica.WaitStatus]), or its callers are removed from the wait queue. Each waiting
// handle waits probeStagger longer than the handle ahead of it, so that only the first handle probes.
const (
	probeDelay   = 500 * time.Millisecond
	probeStagger = 20 * time.Millisecond
)

// AwaitTurn waits until a rejected command should be sent again: when no caller is ahead of it, when the callers ahead
// must be probed, or when a probe must be answered. A Grant also waits until its key is free.
func (c *replicaView) AwaitTurn(ctx context.Context, cmd *replica.Command) error {
	if c.Kind == engine.KindMap && cmd.StartsWith(replica.PutEphemeral, replica.RenewEntries) {
		return awaitLeaseEvent(ctx, c, &cmd.Do[0])
	}
	var first uint64    // turn of the first caller ahead
	var since time.Time // when that caller became able to proceed
	var keyEvents <-chan struct{}
	if c.Kind == engine.KindKeyedLock { // the commands on other keys must not wake every waiter
		events, stop := c.instance.Keys.Watch(string(cmd.Do[0].Key))
		defer stop()
		keyEvents = events
	}
	for {
		committed := c.group.When().Committed()
		var until int64
		var ahead replica.WaitStatus
		c.state.inspect(func(m *stateMachine) {
			if c.Kind.IsLock() {
				until = heldUntil(m, cmd.Do[0].Key)
			}
			ahead = m.data.WaitStatus(cmd)
		})
		left := time.Duration(0)
		if until != 0 {
			left = time.Duration(until - c.Now())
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
				left = time.Duration(ahead.Deadline - c.Now())
			}
			left += time.Duration(ahead.Handles-1)*probeStagger + timeouts.WaiterTurn.ForDisk(0, c.Delay().Sync)
			if ahead.RespondAt != 0 {
				left = min(left, time.Duration(ahead.RespondAt-c.Now()))
			}
			if left <= 0 {
				return nil
			}
		}
		if keyEvents != nil {
			backoff.SleepOrWake(ctx, min(left, engine.PollInterval), keyEvents)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			continue
		}
		wait, cancel := context.WithTimeout(ctx, left)
		_, err := committed.Changed(wait)
		cancel()
		if (err != nil && wait.Err() == nil) || ctx.Err() != nil {
			return err
		}
	}
}

// heldUntil returns the group's time at which the lease of a key expires, or zero if the key is free.
func heldUntil(m *stateMachine, key replica.Text) int64 {
	row, held := m.data.Table().Get(string(key))
	if held && row.Expires == 0 { // the group's time is unknown
		return math.MaxInt64
	}
	return row.Expires
}
