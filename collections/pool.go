package collections

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
)

// Pool configures [PriorityQueue.RunPool]. A zero field selects its default.
type Pool struct {
	// Workers is the number of handlers that run concurrently, up to 65,536. The default is 1.
	Workers int

	// Lease is how long a job stays hidden from other workers after this process has crashed or lost its connection. It
	// does not limit the handler, because the pool renews it. The default is 30 s, and the minimum is 100 ms.
	Lease time.Duration

	// Timeout limits each attempt. The handler's context then has a deadline, and an error that the handler returns
	// afterwards is a failed attempt. By default there is no limit. A handler that is still running 1 to 5 s later keeps its
	// job, and is logged and listed in the notes of the node's status.
	Timeout time.Duration

	// GracePeriod is how long running handlers may continue after the context of RunPool is done. The default is 25 s,
	// which is within the 30 s that Kubernetes allows by default. A negative value cancels them immediately.
	GracePeriod time.Duration
}

// ErrPoolStopped is the cause with which a pool cancels the handlers that are still running after its grace period.
var ErrPoolStopped = fault.ErrPoolStopped

// RunPool processes jobs with a pool of concurrent handlers until ctx is done. The pool claims jobs for all idle
// workers in one batch, and concurrent completions share a log entry.
//
// The handler's result decides what happens to the job:
//   - nil completes it.
//   - An error or a panic is a failed attempt, which the queue retries according to its [JobPolicy]. The pool logs the
//     error, and the stack of a panic.
//   - An error from [Permanent] makes it a dead letter, and an error from [Snooze] postpones it.
//   - If the handler has settled the job itself, for example with [Job.DoneAndEnqueue], its error is only logged.
//
// The handler's context has the values of ctx and the trace context of the job's push. It is canceled with the cause
// [ErrLost] if the job is replaced or removed, if its lease cannot be renewed in time, or if the queue is closed.
//
// When ctx is done, the pool drains: it stops claiming jobs and keeps renewing the leases of running handlers. After
// the grace period, it cancels them with the cause [ErrPoolStopped]. If such a handler returns an error, its job is
// released immediately and the attempt does not count. RunPool returns nil once all handlers have returned and their
// results have been sent. After the grace period, it waits for a response only until 1 s after the handler has returned.
//
// Closing the network also drains the pool, but cancels the handlers with the cause [ErrLost] at the shutdown limit; see
// [mosaik.Network.Close].
//
// RunPool waits while the queue is offline, and keeps trying to send each result until its lease or the grace period
// expires. It returns an error if the configuration is invalid or if the handle is
// closed.
func (q *PriorityQueue[P, K, V]) RunPool(ctx context.Context, pool Pool, handler func(ctx context.Context, job *Job[P, K, V]) error) error {
	if handler == nil {
		return fault.NotApplied(errors.New("the handler is nil"))
	}
	return q.jobs.RunPool(ctx, jobqueue.Pool(pool), q.boundTake(handler))
}

//go:noinline
func (q *PriorityQueue[P, K, V]) boundTake(handler func(context.Context, *Job[P, K, V]) error) jobqueue.TakeFunc {
	return func(ctx context.Context, lease time.Duration) (jobqueue.Job, func(context.Context) error, error) {
		job, err := q.Take(ctx, lease)
		if err != nil {
			return nil, nil, err
		}
		return job.held, func(ctx context.Context) error { return handler(ctx, job) }, nil
	}
}
