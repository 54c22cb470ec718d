package collections

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/sentinel"
)

// job is the untyped part of a [Job]: a queue entry that this process has claimed. A worker settles a job by completing,
// failing, releasing or detaching it.
type job struct {
	claimer jobCore // a *claimer; see claimerOf
	// row is the entry at the time of the claim.
	row     *row
	attempt int
	token   uint64
	// lease is the duration for which a leaseKeeper renews the lease.
	lease time.Duration
	// origin and lastError are zero unless the queue is managed.
	origin    replica.Origin
	lastError string
	// history is the replica.History.Number in which the job of a log was claimed.
	history uint64
	// replacedItself is set once the job's handler has started a write that may replace or remove the job.
	replacedItself atomic.Bool
	// keepsResult reports whether the queue kept results at the time of the claim. result is nil until SetResult has set one.
	keepsResult bool
	result      atomic.Pointer[string]

	// extendSem serializes calls of Extend, because concurrent responses would not show which extension was applied
	// last.
	extendSem chan struct{}
	// credential is set by the first call of Detach. extendSem guards it.
	credential *leasing.Credential

	// mu guards the following fields.
	mu sync.Mutex
	// deadline is the reading of the claimer's clock until which no other worker can claim the job.
	deadline time.Duration
	// shortened is closed and replaced when deadline decreases.
	shortened chan struct{}
	// settlement is the result of the command that settles the job, and settleOps are its operations. settlement is nil
	// until such a command is sent, and again after it has failed with an error other than ErrLost.
	settlement *future
	settleOps  []replica.Op
}

const (
	minLease = 100 * time.Millisecond
	maxLease = 100 * 365 * 24 * time.Hour // longer leases are capped, so that the deadline cannot overflow
)

// claim implements jobCore.
func (c *claimer) claim(ctx context.Context, lease time.Duration) (*job, error) {
	if c.coll.txnOf(ctx) != nil {
		return nil, c.coll.reject(errClaimInTxn)
	}
	if err := checkLease(lease); err != nil {
		return nil, err
	}
	lease = min(lease, maxLease)
	for {
		res, err := c.calls.Wait(ctx, lease)
		if err != nil {
			return nil, takeError(ctx, err)
		}
		j := &job{
			claimer: c, row: c.coll.resultRow(&res.result), attempt: res.Count, token: res.Token, lease: lease, origin: res.origin, lastError: res.lastError,
			extendSem: make(chan struct{}, 1), deadline: leasing.Deadline(res.sentAt, lease), shortened: make(chan struct{}), keepsResult: res.KeepsResult(),
		}
		if j.ensureLease(ctx) == nil {
			return j, nil
		}
		c.releaseUntried(res.ref(), 0)
	}
}

// ensureLease renews the lease if the claim's response arrived so late that less than half of the lease remains. If a
// renewal is also that slow, ensureLease doubles the lease.
func (j *job) ensureLease(ctx context.Context) error {
	for renewed := false; ; renewed = true {
		if left, _ := j.remaining(); left >= j.lease/2 {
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
	cl := claimerOf(j)
	cl.warnUnreadable()
	cl.releaseUntried(j.ref(), undecodableDelay)
}

// claimerOf is not a method, because its result would make a *collection reachable from generic code; see core.
func claimerOf(j *job) *claimer { return j.claimer.(*claimer) }

// remaining returns how long the job stays exclusive to this worker, and a channel that is closed if Extend shortens
// that time.
func (j *job) remaining() (time.Duration, <-chan struct{}) {
	j.mu.Lock()
	defer j.mu.Unlock()
	now, _ := claimerOf(j).clock.Read()
	return max(j.deadline-now, 0), j.shortened
}

func checkLease(lease time.Duration) error {
	if lease < minLease {
		return notApplied(fmt.Errorf("a lease of %v is shorter than %v", lease, minLease))
	}
	return nil
}

// Attempt returns the number of the current attempt, starting at 1.
func (j *job) Attempt() int { return j.attempt }

// Enqueued returns when the job was pushed, on the group's clock. It is zero unless the queue is managed.
func (j *job) Enqueued() time.Time { return timeOrZero(j.origin.EnqueuedAt) }

// LastError describes the job's latest failed attempt. It is empty if no attempt has failed or the queue is not managed.
func (j *job) LastError() string { return j.lastError }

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
	return j.settle(ctx, j.completeOp())
}

// Return releases the job. It becomes ready again after the delay, or immediately if the delay is zero, and keeps its
// position among the jobs of its priority. A job that has used all its attempts moves to the failed (dead-letter) state
// instead. Return reports the same errors as Done.
func (j *job) Return(ctx context.Context, after time.Duration) error {
	return j.settle(ctx, replica.ReleaseOp(j.ref(), max(after, 0)))
}

// Fail records a failed attempt with the text of cause, and makes the queue managed; see [PriorityQueue]. The queue
// retries the job according to its [JobPolicy]. An error from [Permanent] or [Snooze] has its documented effect instead.
// Fail reports the same errors as Done.
func (j *job) Fail(ctx context.Context, cause error) error {
	return j.settle(ctx, failureOp(j.ref(), cause))
}

// releaseUntried releases the job without counting the attempt.
func (j *job) releaseUntried(ctx context.Context) error {
	return j.settle(ctx, replica.ReleaseUntriedOp(j.ref(), 0))
}

// Extend makes the lease expire after the given duration from now, unless it is extended again. If the error wraps
// [ErrLost], the worker has lost the job and should stop working on it; see also [ErrSuperseded].
func (j *job) Extend(ctx context.Context, lease time.Duration) error {
	if err := checkLease(lease); err != nil {
		return err
	}
	select {
	case j.extendSem <- struct{}{}:
		defer func() { <-j.extendSem }()
	case <-ctx.Done():
		return notApplied(context.Cause(ctx))
	}
	lease = min(lease, maxLease)
	sentAt, _ := claimerOf(j).clock.Read()
	until := leasing.Deadline(sentAt, lease)
	j.mu.Lock()
	if j.settlement != nil && j.settleOps[0].Act == replica.Detach {
		j.mu.Unlock()
		return notApplied(errors.New("the job's lease is detached"))
	}
	j.mu.Unlock()
	j.limitDeadline(until)
	err := claimerOf(j).send(ctx, replica.ExtendOp(j.ref(), lease))
	if err == nil || errors.Is(err, ErrSuperseded) {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.deadline = until
	}
	return err
}

// limitDeadline must be called before sending a command that may shorten the lease, because the command may be applied
// even if its response is lost. The caller must hold extendSem.
func (j *job) limitDeadline(until time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if until < j.deadline {
		close(j.shortened)
		j.deadline, j.shortened = until, make(chan struct{})
	}
}

func (j *job) ref() replica.JobRef { return replica.JobRef{Key: j.row.key, Token: j.token} }

// settle sends the command that settles the job and waits for its result. The first operation refers to the job.
// Repeated calls share one command.
func (j *job) settle(ctx context.Context, ops ...replica.Op) error {
	c := claimerOf(j)
	if t := c.coll.txnOf(ctx); t != nil {
		return c.settleInTxn(t, j, ops)
	}
	j.mu.Lock()
	if j.settlement == nil {
		j.settlement, j.settleOps = c.settle(ctx, ops), ops
	}
	settlement, same := j.settlement, j.settleOps[0].Act == ops[0].Act && slices.Equal(j.settleOps[1:], ops[1:])
	j.mu.Unlock()
	if !same {
		return notApplied(errors.New("the job was already settled in a different way"))
	}
	select {
	case <-settlement.done:
	default:
		select {
		case <-settlement.done:
		case <-ctx.Done():
			return fmt.Errorf("collections: %w: %w", ErrOutcomeUnknown, sentinel.Nested(context.Cause(ctx), ErrOutcomeUnknown))
		}
	}
	if settlement.err != nil && !errors.Is(settlement.err, ErrLost) { // allow a retry
		j.mu.Lock()
		if j.settlement == settlement {
			j.settlement = nil
		}
		j.mu.Unlock()
	}
	return settlement.err
}

// settleInTxn settles a job as part of a transaction.
func (c *claimer) settleInTxn(t *txn, j *job, ops []replica.Op) error {
	cmd := c.coll.command(ops...)
	res, err := t.stageVisible(&cmd, c.coll.backend.now())
	if cause := claimError(&res, ops); err == nil && cause != nil {
		t.abort(cause)
		err = notApplied(cause)
	}
	t.onCommit = append(t.onCommit, func() {
		s := &future{done: make(chan struct{})}
		close(s.done)
		j.mu.Lock()
		j.settlement, j.settleOps = s, ops
		j.mu.Unlock()
		c.held.Remove(j.token)
	})
	return err
}

// settleStarted reports whether the worker has started to settle the job.
func (j *job) settleStarted() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.settlement != nil
}

// settleStatus reports whether a settlement is in flight, and whether a settlement has succeeded.
func (j *job) settleStatus() (inFlight, succeeded bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.settlement == nil {
		return false, false
	}
	select {
	case <-j.settlement.done:
		return false, j.settlement.err == nil
	default:
		return true, false
	}
}
