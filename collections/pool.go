package collections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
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

const (
	defaultPoolLease   = 30 * time.Second
	defaultGracePeriod = 25 * time.Second
	maxPoolWorkers     = 1 << 16
)

// ErrPoolStopped is the cause with which a pool cancels the handlers that are still running after its grace period.
var ErrPoolStopped = errors.New("collections: the worker pool has stopped")

func (p Pool) resolve() (Pool, error) {
	p.Workers, p.Lease = cmp.Or(p.Workers, 1), cmp.Or(p.Lease, defaultPoolLease)
	p.GracePeriod = cmp.Or(p.GracePeriod, defaultGracePeriod)
	switch {
	case p.Workers < 0 || p.Workers > maxPoolWorkers:
		return p, notApplied(fmt.Errorf("Pool.Workers %d is not between 1 and %d", p.Workers, maxPoolWorkers))
	case p.Timeout < 0:
		return p, notApplied(fmt.Errorf("Pool.Timeout %v is negative", p.Timeout))
	default:
		return p, checkLease(p.Lease)
	}
}

// RunPool processes jobs with a pool of concurrent handlers until ctx is done. It makes the queue managed; see
// [PriorityQueue]. The pool claims jobs for all idle workers in one batch, and concurrent completions share a log entry.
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
// results have been sent.
//
// RunPool waits while the queue is offline, and keeps trying to send each result until its lease or the grace period
// expires. It returns an error if the configuration is invalid, if the queue cannot become managed, or if the handle is
// closed.
func (q *PriorityQueue[P, K, V]) RunPool(ctx context.Context, pool Pool, handler func(ctx context.Context, job *Job[P, K, V]) error) error {
	if handler == nil {
		return notApplied(errors.New("the handler is nil"))
	}
	return q.jobs.runPool(ctx, pool, q.boundTake(handler))
}

// takeFunc claims a job and returns it with a function that calls the user's handler for it.
type takeFunc func(ctx context.Context, lease time.Duration) (*job, func(context.Context) error, error)

func (q *PriorityQueue[P, K, V]) boundTake(handler func(context.Context, *Job[P, K, V]) error) takeFunc {
	return func(ctx context.Context, lease time.Duration) (*job, func(context.Context) error, error) {
		job, err := q.Take(ctx, lease)
		if err != nil {
			return nil, nil, err
		}
		return job.job, func(ctx context.Context) error { return handler(ctx, job) }, nil
	}
}

// runPool implements jobCore.
func (c *claimer) runPool(ctx context.Context, pool Pool, take takeFunc) error {
	pool, err := pool.resolve()
	if err != nil {
		return err
	}
	if err := c.activate(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}

	claimCtx, stopClaiming := context.WithCancel(ctx)
	defer stopClaiming()
	handlerCtx, stopHandlers := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stopHandlers(nil)

	var workers sync.WaitGroup
	failure := make(chan error, 1)
	for range pool.Workers {
		workers.Go(func() {
			if err := c.runWorker(claimCtx, handlerCtx, pool, take); claimCtx.Err() == nil {
				select {
				case failure <- err:
				default:
				}
				stopClaiming()
			}
		})
	}
	<-claimCtx.Done()
	grace := time.AfterFunc(pool.GracePeriod, func() { stopHandlers(ErrPoolStopped) })
	defer grace.Stop()
	workers.Wait()
	close(failure)
	return <-failure
}

// runWorker runs one handler at a time until take fails. It claims the next job while the result of the previous job is
// in flight, so a worker needs one round trip per job.
func (c *claimer) runWorker(claimCtx, handlerCtx context.Context, pool Pool, take takeFunc) error {
	var reporting sync.WaitGroup
	defer reporting.Wait()
	for {
		j, handler, err := take(claimCtx, pool.Lease)
		if err != nil {
			return err
		}
		attempt := j.runHandler(handlerCtx, pool.Timeout, handler)
		reporting.Wait()
		reporting.Go(attempt.report)
	}
}
