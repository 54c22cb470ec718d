package collections

import (
	"cmp"
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// Detach hands the job's lease over to the bearer of the returned token.
// The lease expires after the given duration, which must be at least 100 ms, even if this node stops or
// closes the queue. Any node can use the token with [PriorityQueue.ExtendLease], [PriorityQueue.CompleteLease],
// [PriorityQueue.FailLease] and [PriorityQueue.ReleaseLease].
//
// Afterwards this Job can neither be extended nor settled, and a worker pool leaves it alone. Detach reports the same
// errors as [Job.Done]. A repeated call returns the same token.
func (j jobOps) Detach(ctx context.Context, lease time.Duration) (LeaseToken, error) {
	token, err := j.held.Detach(ctx, lease)
	return LeaseToken(token), err
}

// ExtendLease is [Job.Extend] for a detached lease. If the token is malformed or its job is lost, the error wraps
// [ErrLost].
func (q *PriorityQueue[P, K, V]) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	if err := engine.CheckLease(lease); err != nil {
		return err
	}
	return q.jobs.ApplyToLease(ctx, string(token), func(j replica.JobRef) replica.Op { return replica.ExtendOp(j, min(lease, engine.MaxLease)) })
}

// CompleteLease is [Job.Done] for a detached lease; see [PriorityQueue.ExtendLease].
func (q *PriorityQueue[P, K, V]) CompleteLease(ctx context.Context, token LeaseToken) error {
	return q.jobs.ApplyToLease(ctx, string(token), replica.CompleteOp)
}

// FailLease is [Job.Fail] for a detached lease; see [PriorityQueue.ExtendLease].
func (q *PriorityQueue[P, K, V]) FailLease(ctx context.Context, token LeaseToken, cause error) error {
	return q.jobs.ApplyToLease(ctx, string(token), func(j replica.JobRef) replica.Op { return jobqueue.FailureOp(j, cause) })
}

// ReleaseLease is [Job.Return] for a detached lease; see [PriorityQueue.ExtendLease].
func (q *PriorityQueue[P, K, V]) ReleaseLease(ctx context.Context, token LeaseToken, after time.Duration) error {
	return q.jobs.ApplyToLease(ctx, string(token), func(j replica.JobRef) replica.Op { return replica.ReleaseOp(j, max(after, 0)) })
}

// LeasedJob is a job that [PriorityQueueClient.TakeLease] has claimed.
type LeasedJob[P cmp.Ordered, K comparable, V any] struct {
	// Token extends and settles the job on any handle of the queue; see [PriorityQueue.ExtendLease].
	Token LeaseToken
	Entry Entry[P, K, V]
	// Attempt, Enqueued, LastError and Traceback are as for a [Job].
	Attempt   int
	Enqueued  time.Time
	LastError string
	Traceback string
	// KeepsResult reports whether the queue keeps the job's result; see [PriorityQueue.CompleteLeaseWith].
	KeepsResult bool

	trace string
}

// decode is an jobqueue.AcceptFunc.
func (j *LeasedJob[P, K, V]) decode(x *engine.Row, lease jobqueue.LeasedJob) bool {
	failure := names.ParseFailure(lease.LastError)
	*j = LeasedJob[P, K, V]{
		Token: LeaseToken(lease.Token), Attempt: lease.Attempt, Enqueued: engine.TimeOrZero(lease.Origin.EnqueuedAt),
		LastError: failure.Message, Traceback: failure.Traceback, KeepsResult: lease.KeepsResult, trace: lease.Origin.Trace,
	}
	return x.ReadJob(&j.Entry.Key, &j.Entry.Priority, &j.Entry.Value)
}

// TraceContext returns ctx with the trace context of the job's push; see [Job.TraceContext].
func (j LeasedJob[P, K, V]) TraceContext(ctx context.Context) context.Context {
	return engine.WithJobTrace(ctx, j.trace)
}
