package locks

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/policy/overload"
)

// In an overloaded FIFO queue, the first waiter is always about to time out, so it cannot take a key that becomes free. The waiter
// of a busy key therefore makes a last attempt while the response can still arrive, and leaves the queue in the same batch. The
// waiters with earlier deadlines have left by then, so a free key is always granted.

// minLatency is the lower bound of waiter.latency. It allows for timers that fire late.
const minLatency = 3 * time.Millisecond

// waiter sends the attempts of one call and waits between them. It is not safe for concurrent use.
type waiter struct {
	lock *lock
	key  replica.Text
	// end is when the call stops waiting, and timeout is how long that is after it has passed the gate. Without end, there is no last attempt.
	end     time.Time
	timeout time.Duration
	// latency is the duration of the latest attempt that had a response.
	latency time.Duration
	// replaces is the turn that the caller's previous poll has left at another handle, or zero. The first response removes it.
	replaces uint64

	busy     bool // the key has been free or has changed its holder during the call
	last     bool // the next attempt also leaves the wait queue
	left     bool // the latest attempt has left the wait queue
	rejected bool // the call must not join the wait queue; see admit

	backlog *backlog // set while it counts the call
	pass    overload.Pass
}

// attempt executes a command with a Grant.
func (w *waiter) attempt(ctx context.Context, cmd *replica.Command) (res *exchange.Reply, err error) {
	start := time.Now()
	if w.last {
		res, err = w.attemptAndLeave(ctx, cmd)
	}
	if errors.Is(err, groups.ErrNotApplied) { // a member can reject a batch and accept its first command
		w.last, w.end = false, time.Time{}
	}
	w.left = w.last && err == nil
	if !w.last {
		res, _, err = w.lock.Apply(ctx, *cmd)
	}
	w.last = false
	if err != nil {
		return res, err
	}
	if w.replaces != 0 {
		w.lock.AbandonTurn(engine.QueuedTurn{Turn: w.replaces, Key: w.key, KeepGrant: true})
		w.replaces = 0
	}
	w.latency = max(time.Since(start), minLatency)
	if res.Token != 0 {
		w.leaveBacklog(nil)
	}
	return res, nil
}

func (w *waiter) attemptAndLeave(ctx context.Context, cmd *replica.Command) (*exchange.Reply, error) {
	results, err := w.lock.Backend.ExecuteMany(ctx, *cmd, replica.LeaveCommand(cmd.Turn, w.key))
	if err != nil {
		return nil, err
	}
	res := results[0]
	w.lock.Local.RecordWrite(res, nil)
	if res.Replayed {
		engine.NoteDuplicate(ctx, cmd.Identity)
	}
	return res, fault.DeduplicationError(&res.Result)
}

// await waits until the next attempt is due. ctx limits the attempts, and waiting is the context that was passed to admit.
func (w *waiter) await(ctx, waiting context.Context, cmd *replica.Command) error {
	backend := w.lock.Backend
	if w.end.IsZero() {
		return backend.AwaitTurn(waiting, cmd)
	}
	// A handover takes two commands, so a key that is released after lastAt could not be acquired in time.
	lastAt := w.end
	deadline, limited := ctx.Deadline()
	if limited && deadline.Sub(lastAt) < 2*w.latency {
		lastAt = deadline.Add(-2 * w.latency)
	}
	checkAt := lastAt.Add(-2 * w.latency)
	if w.left {
		if !w.rejected && time.Until(lastAt) > w.latency {
			return nil // the latency was overestimated, so the call reenters the queue with the same turn
		}
		w.leaveBacklog(context.DeadlineExceeded)
		backend.Sleep(waiting, w.timeout+time.Second) // the error needs the context's cause, and callers that loop must not spin
		return cmp.Or(context.Cause(waiting), groups.ErrClosed)
	}
	err := w.awaitTurn(waiting, cmd, checkAt, lastAt)
	w.busy = w.busy || err == nil
	now, oneWay := time.Now(), w.latency/2
	switch {
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	case !w.busy, err != nil && now.Before(lastAt): // no last attempt is needed, or the wait has failed before it was due
		return err
	case err != nil && limited && deadline.Sub(now) < oneWay: // a last attempt would arrive after the deadline
		return backend.AwaitTurn(waiting, cmd)
	}
	w.last = lastAt.Sub(now) < oneWay // there is no time for a further attempt after this one
	return nil
}

// awaitTurn calls AwaitTurn. It updates busy at checkAt, and cancels the wait for a busy key at lastAt.
func (w *waiter) awaitTurn(ctx context.Context, cmd *replica.Command, checkAt, lastAt time.Time) error {
	backend, turn := w.lock.Backend, cmd.Turn
	ctx, cancel := context.WithCancel(ctx)
	var checking sync.WaitGroup
	defer checking.Wait()
	defer cancel()
	checking.Go(func() {
		w.busy = w.busy || backend.Sleep(ctx, time.Until(checkAt)) && w.holderChanged(ctx, turn)
		if w.busy && backend.Sleep(ctx, time.Until(lastAt)) {
			cancel()
		}
	})
	return backend.AwaitTurn(ctx, cmd)
}

// holderChanged reports whether the key is free, or was granted after a turn began. A token is at least the time of its grant.
// Behind a single holder, a last attempt would only add the risk of an unknown outcome.
func (w *waiter) holderChanged(ctx context.Context, turn uint64) bool {
	row, _, err := w.lock.Backend.ReadRow(ctx, []replica.Check{{Key: w.key}})
	data := []byte(row.Value.Data)
	return err == nil && (len(data) < 8 || replica.TurnAge(turn, int64(binary.BigEndian.Uint64(data))) > 0)
}
