package member

import (
	"context"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// longQueue is the position in a lock's queue from which only the first waiter of a handle checks the queue after each command.
// Otherwise the cost of a command would grow with the square of the queue's length.
const longQueue = 8

// AwaitTurn waits until a rejected command should be sent again: when no caller is ahead of it, or when the queue has stalled and
// the caller must show that it is alive. A Grant also waits until its key is free.
func (c *replicaView) AwaitTurn(ctx context.Context, cmd *replica.Command) error {
	if c.Kind == engine.KindMap && cmd.StartsWith(replica.PutEphemeral, replica.RenewEntries) {
		return awaitLeaseEvent(ctx, c, &cmd.Do[0])
	}
	var first uint64     // turn of the first caller ahead
	var resend time.Time // when the command is due unless that caller proceeds
	var stale bool       // that caller is stale by then
	var queued bool
	var keyEvents <-chan struct{}
	if c.Kind == engine.KindKeyedLock { // the commands on other keys must not wake every waiter
		events, stop := c.instance.Keys.Watch(string(cmd.Do[0].Key))
		defer stop()
		keyEvents = events
	}
	turnEvents, stop := c.instance.Keys.Watch(replica.TurnEvent(cmd.Turn))
	defer stop()
	for {
		committed := c.group.When().Committed()
		ahead, left := c.waitStatus(*cmd)
		if queued && !ahead.Queued {
			return nil // the caller was removed, and must reenter the queue before later callers pass it
		}
		queued = ahead.Queued
		if left > 0 {
			first = 0
		} else {
			if ahead.First == 0 {
				return nil
			}
			if ahead.First != first {
				left, stale = c.silenceLimit(), false
				if !ahead.SameHandle { // the first waiter of a handle responds for the others
					left, stale = c.resendDelay(ctx, *cmd)
				}
				first, resend = ahead.First, time.Now().Add(left)
			}
			left = time.Until(resend)
			if left <= 0 && stale {
				c.removeStaleBlockers(ctx, *cmd) // the removal and the command can share a sync
			}
			if ahead.RespondAt != 0 {
				left = min(left, time.Duration(ahead.RespondAt-c.Now()))
			}
			if left <= 0 {
				return nil
			}
		}
		events, poll := keyEvents, engine.PollInterval
		if c.Kind.IsLock() && ahead.SameHandle && ahead.Waiters >= longQueue {
			events, poll = turnEvents, resendInterval
		}
		if events != nil {
			backoff.SleepOrWake(ctx, min(left, poll), events)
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

// resendDelay starts to measure the silence of the waiters ahead of a rejected command, and returns how long the command waits for
// them. stale reports whether the silence of the first waiter reaches the limit in that time.
func (c *replicaView) resendDelay(ctx context.Context, cmd replica.Command) (delay time.Duration, stale bool) {
	untilLimit := c.removeStaleBlockers(ctx, cmd).untilLimit
	if untilLimit > 0 && untilLimit <= c.silenceLimit()/2 {
		return untilLimit, true
	}
	d := c.Delay()
	return max(resendInterval-timeouts.Latency(d.RoundTrip+remote.RoundTrip(ctx)), resendInterval/4) + d.QuorumSync/2, false
}

// waitStatus returns the waiters ahead of a command. held is the remaining lease of a lock's key, and is positive unless the key is free.
func (c *replicaView) waitStatus(cmd replica.Command) (ahead replica.WaitStatus, held time.Duration) {
	now := c.Now()
	c.state.inspect(func(m *stateMachine) {
		ahead = m.data.WaitStatus(&cmd)
		if !c.Kind.IsLock() {
			return
		}
		if row, ok := m.data.Table().Get(string(cmd.Do[0].Key)); ok && row.Expires == 0 { // the group's time is unknown
			held = math.MaxInt64
		} else if ok {
			held = time.Duration(row.Expires - now)
		}
	})
	return ahead, held
}

// heartbeatInterval lets a heartbeat cancel each probe before it expires. The rest of the timeout is for committing the heartbeat.
const heartbeatInterval = time.Duration(replica.ProbeTimeout) * 3 / 4

// sendHeartbeats responds for the distant client of a request, in the background: once, and then for a number of its round trips.
func (c *member) sendHeartbeats(request context.Context, cmd replica.Command, roundTrips time.Duration) {
	rtt := timeouts.Latency(remote.RoundTrip(request))
	if cmd.Turn == 0 || rtt < heartbeatInterval/3+c.Delay().QuorumSync {
		return
	}
	c.Lifetime.TryGo(func() {
		ctx, cancel := context.WithTimeout(c.Lifetime.Context, max(roundTrips*rtt, heartbeatInterval-time.Millisecond))
		defer cancel()
		for alive := true; alive; {
			next := time.Now().Add(heartbeatInterval)
			ahead, held := c.waitStatus(cmd)
			if !ahead.Queued || ahead.SameHandle {
				return
			}
			if v := c.judgeBlockers(c.Lifetime.Context, cmd).first; held <= 0 && v != probeWaiter {
				_, _ = c.ExecuteMany(ctx, cmd.Heartbeat()) // after a failure, the client may lose its place
			}
			alive = c.Sleep(ctx, time.Until(next))
		}
	})
}
