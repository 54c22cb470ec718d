package collections

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// job is the untyped part of a [Job]: a queue entry that this process has claimed. A worker settles a job by completing
// it (Done) or by releasing it (Return).
type job struct {
	of core
	// row is the entry at the time of the claim.
	row     *row
	attempt int
	token   uint64
	// lease is the duration for which Work renews the lease.
	lease time.Duration

	// extendSem serializes calls of Extend, because concurrent responses would not show which extension was applied
	// last.
	extending chan struct{}

	// mu guards the following fields.
	mu sync.Mutex
	// deadline is the reading of the claimer's clock until which no other worker can claim the job.
	until time.Duration
	// shortened is closed and replaced when deadline decreases.
	shortened chan struct{}
	// settlement is the result of the command that settles the job, and settleAct is its action. settlement is nil
	// until such a command is sent, and again after it has failed with an error other than ErrLost.
	ended *settled
	act   replica.Action
}

const (
	minLease = 100 * time.Millisecond
	maxLease = 100 * 365 * 24 * time.Hour // longer leases are capped, so that the deadline cannot overflow
)

var errTaking = errors.New("a job cannot be taken within a transaction")

// claim implements core.
func (c *collection) take(ctx context.Context, lease time.Duration) (*job, error) {
	if c.txn != nil || c.within(ctx) != nil {
		return nil, c.refuse(errTaking)
	}
	if err := checkLease(lease); err != nil {
		return nil, err
	}
	lease = min(lease, maxLease)
	for {
		a, err := c.taker.take(ctx, replica.ClaimOp(c.taker.worker, lease, c.attempts))
		if err != nil {
			return nil, err
		}
		j := &job{
			of: c, row: c.answered(&a.wrote), attempt: a.Count, token: a.Token, lease: lease,
			extending: make(chan struct{}, 1), until: leaseEnd(a.asked, lease), shortened: make(chan struct{}),
		}
		if j.confirm(ctx) == nil {
			return j, nil
		}
		c.taker.giveBack(a.ref(), 0)
	}
}

// ensureLease renews the lease if the claim's response arrived so late that less than half of the lease remains. If a
// renewal is also that slow, ensureLease doubles the lease.
func (j *job) confirm(ctx context.Context) error {
	for renewed := false; ; renewed = true {
		if left, _ := j.left(); left >= j.lease/2 {
			return nil
		}
		if renewed {
			j.lease *= 2
		}
		if err := j.Extend(ctx, j.lease); err != nil {
			return err
		}
	}
}

// undecodableDelay is how long a job is delayed after a worker's decoder has rejected it.
const undecodableDelay = 10 * time.Second

// skip releases a job that this program cannot decode. The attempt does not count.
func (j *job) skip() {
	t := j.taker()
	t.warnUnreadable()
	t.giveBack(j.ref(), undecodableDelay)
}

func (j *job) taker() *taker { return j.of.(*collection).taker }

// remaining returns how long the job stays exclusive to this worker, and a channel that is closed if Extend shortens
// that time.
func (j *job) left() (time.Duration, <-chan struct{}) {
	j.mu.Lock()
	defer j.mu.Unlock()
	now, _ := j.taker().clock.Read()
	return max(j.until-now, 0), j.shortened
}

func checkLease(lease time.Duration) error {
	if lease < minLease {
		return refused(fmt.Errorf("a lease of %v is shorter than %v", lease, minLease))
	}
	return nil
}

// Attempt returns the number of the current attempt, starting at 1.
func (j *job) Attempt() int { return j.attempt }

// Done completes the job and removes it from the queue. It succeeds even after the lease has expired, unless another
// worker has claimed or completed the job, or the entry was replaced or removed. In those cases the error wraps
// [ErrLost].
//
// If ctx is done first, the error wraps [ErrOutcomeUnknown] and the node keeps trying for a few seconds. A second call
// waits for the result of the first.
//
// If ctx is the context of a transaction on the queue, Done becomes part of the transaction: the job is completed if
// and only if the transaction commits.
func (j *job) Done(ctx context.Context) error {
	return j.end(ctx, replica.CompleteOp(j.ref()))
}

// Return releases the job. It becomes ready again after the delay, or immediately if the delay is zero, and keeps its
// position among the jobs of its priority. A job that has reached [MaxAttempts] moves to the failed (dead-letter) state
// instead. Return reports the same errors as Done.
func (j *job) Return(ctx context.Context, after time.Duration) error {
	return j.end(ctx, replica.ReleaseOp(j.ref(), max(after, 0)))
}

// releaseUntried releases the job without counting the attempt.
func (j *job) giveBack(ctx context.Context) error {
	return j.end(ctx, replica.ReleaseUntriedOp(j.ref(), 0))
}

// Extend makes the lease expire after the given duration from now, unless it is extended again. If the error wraps
// [ErrLost], the worker no longer holds the job and should stop working on it.
func (j *job) Extend(ctx context.Context, lease time.Duration) error {
	if err := checkLease(lease); err != nil {
		return err
	}
	select {
	case j.extending <- struct{}{}:
		defer func() { <-j.extending }()
	case <-ctx.Done():
		return refused(context.Cause(ctx))
	}
	lease = min(lease, maxLease)
	asked, _ := j.taker().clock.Read()
	until := leaseEnd(asked, lease)
	j.mu.Lock()
	if until < j.until { // the command may be applied even if its response is lost
		close(j.shortened)
		j.until, j.shortened = until, make(chan struct{})
	}
	j.mu.Unlock()
	if err := j.taker().send(ctx, replica.ExtendOp(j.ref(), lease)); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.until = until
	return nil
}

func (j *job) ref() replica.JobRef { return replica.JobRef{Key: j.row.key, Token: j.token} }

// settle sends the command that completes or releases the job and waits for its result. Repeated calls share one
// command.
func (j *job) end(ctx context.Context, op replica.Op) error {
	c := j.of.(*collection)
	if t := c.within(ctx); t != nil {
		return c.endWithin(t, j, op)
	}
	j.mu.Lock()
	if j.ended == nil {
		j.ended, j.act = c.taker.end(op), op.Act
	}
	ended, same := j.ended, j.act == op.Act
	j.mu.Unlock()
	if !same {
		return refused(errors.New("cannot call both Done and Return on a job"))
	}
	select {
	case <-ended.done:
	default:
		select {
		case <-ended.done:
		case <-ctx.Done():
			return fmt.Errorf("collections: %w: %w", ErrOutcomeUnknown, context.Cause(ctx))
		}
	}
	if ended.err != nil && !errors.Is(ended.err, ErrLost) { // allow a retry
		j.mu.Lock()
		if j.ended == ended {
			j.ended = nil
		}
		j.mu.Unlock()
	}
	return ended.err
}

// settleInTxn settles a job as part of a transaction.
func (c *collection) endWithin(t *txn, j *job, op replica.Op) error {
	cmd := c.command(op)
	a, err := t.apply(&cmd, c.now())
	if err == nil && !a.OK {
		t.fail(ErrLost)
		err = refused(ErrLost)
	}
	t.ended = append(t.ended, func() {
		s := &settled{done: make(chan struct{})}
		close(s.done)
		j.mu.Lock()
		j.ended, j.act = s, op.Act
		j.mu.Unlock()
		c.taker.drop(j.token)
	})
	return err
}

// settleStarted reports whether Done or Return has been called.
func (j *job) isEnded() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.ended != nil
}

// settleStatus reports whether a Done or Return is in flight, and whether such a call has succeeded.
func (j *job) ending() (inFlight, succeeded bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.ended == nil {
		return false, false
	}
	select {
	case <-j.ended.done:
		return false, j.ended.err == nil
	default:
		return true, false
	}
}
