package jobs

import (
	"context"
	"errors"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/bridge/writeid"
)

type (
	// Pool configures [Queue.Run]: the number of handlers, their lease, timeout and grace period.
	Pool = collections.Pool
	// Policy describes how a queue retries jobs, and how long it keeps dead letters and results.
	Policy = collections.JobPolicy
	// Stats counts the jobs of a queue.
	Stats = collections.JobStats
	// Info is a job in a listing, with its attempts and its last error.
	Info[T any] = collections.JobInfo[int, string, T]
)

// Queue is a job queue whose jobs have values of type T. Its reads are linearizable, and its methods are safe for
// concurrent use. A write that fails has an error that wraps [collections.ErrNotApplied] or
// [collections.ErrOutcomeUnknown].
type Queue[T any] struct {
	client *collections.PriorityQueueClient[int, string, T]
	// handle is the replica if there is one, because a replica claims jobs in batches. Otherwise it is the client.
	handle interface {
		Enqueue(context.Context, ...Spec[T]) (collections.Outcome[int], error)
		RunPool(context.Context, Pool, func(context.Context, *collections.Job[int, string, T]) error) error
		Close() error
	}
}

// Open opens the queue with this name, and keeps a replica of it on this node. Servers call it. It does not wait for
// other nodes; see [collections.NewMap] for the options.
func Open[T any](net *mosaik.Network, name string, opts ...collections.Option) (*Queue[T], error) {
	replica, err := collections.DefinePriorityQueue[int, string, T](name, opts...).Writer(net)
	if err != nil {
		return nil, err
	}
	q, err := Connect[T](net, name, opts...)
	if err != nil {
		return nil, errors.Join(err, replica.Close())
	}
	q.handle = replica
	return q, nil
}

// Connect opens the queue with this name as a client, which holds no data and never affects the quorum. Producers and
// workers call it. Another node must have a replica; see [collections.NewMapClient]. Connect ignores the options that
// only apply to a replica, so it can have the same options as [Open].
func Connect[T any](net *mosaik.Network, name string, opts ...collections.Option) (*Queue[T], error) {
	client, err := collections.DefinePriorityQueue[int, string, T](name, opts...).Client(net)
	if err != nil {
		return nil, err
	}
	return &Queue[T]{client, client}, nil
}

// Enqueue adds a job and returns its key, which is random unless an option sets it. If a [collections.Bounded] queue is
// full, Enqueue fails with [collections.ErrQueueFull]. It is not an error if a unique job is skipped; see [Queue.TryEnqueue].
// If a dead letter has the key of a unique job, Enqueue fails with [collections.ErrDeadLetter].
//
// Enqueue also returns the key with an error. After [collections.ErrOutcomeUnknown], it is safe to repeat a call that has
// [UniqueFor]. With a [collections.Step], the default key is the same in all retries. If ctx has another identity, such as an
// idempotency key, set the job's key, so that a repetition describes the same job.
func (q *Queue[T]) Enqueue(ctx context.Context, value T, opts ...EnqueueOption) (key string, err error) {
	key, _, err = q.TryEnqueue(ctx, value, opts...)
	return key, err
}

// TryEnqueue is like [Queue.Enqueue], and also reports whether the job was added. A unique job is skipped while another job with
// its key is ready, delayed or running.
func (q *Queue[T]) TryEnqueue(ctx context.Context, value T, opts ...EnqueueOption) (key string, added bool, err error) {
	job := specOf(value, opts)
	if job.Key == "" {
		job.Key, err = writeid.StableText(ctx)
	}
	job = withKey(job)
	if err != nil {
		return job.Key, false, err
	}
	n, err := q.EnqueueAll(ctx, job)
	return job.Key, n > 0, err
}

// EnqueueAll adds all jobs or none, in one write of at most 4 MiB. It returns the number of jobs that were not skipped as
// duplicates of unique jobs, and the errors of [Queue.Enqueue].
func (q *Queue[T]) EnqueueAll(ctx context.Context, jobs ...Spec[T]) (int, error) {
	out, err := q.handle.Enqueue(ctx, jobs...)
	return out.Value, err
}

// Run processes jobs with a pool of concurrent handlers. If handle returns nil, the job is completed. After an error or
// a panic, the job is retried according to the queue's [Policy]; see also [Permanent] and [Snooze].
//
// Run waits while the queue is offline. When ctx is done, it stops taking jobs, waits for the running handlers, and
// returns nil. [collections.PriorityQueue.RunPool] describes the handler's context and the errors.
func (q *Queue[T]) Run(ctx context.Context, pool Pool, handle func(context.Context, *Job[T]) error) error {
	if handle == nil {
		return q.handle.RunPool(ctx, pool, nil) // reports the error
	}
	return q.handle.RunPool(ctx, pool, func(ctx context.Context, job *collections.Job[int, string, T]) error {
		return handle(ctx, &Job[T]{job})
	})
}

// Remove removes the job with a key, and reports whether it existed. If the job is running, its handler is canceled.
// Remove does not undo a [collections.Step] that the job has made.
func (q *Queue[T]) Remove(ctx context.Context, key string) (bool, error) {
	out, err := q.client.Remove(ctx, key)
	return out.OK, err
}

// Retry makes a dead letter or a delayed job ready and resets its attempts. It reports whether such a job existed.
func (q *Queue[T]) Retry(ctx context.Context, key string) (bool, error) {
	out, err := q.client.Retry(ctx, key)
	return out.OK, err
}

// Failed returns the dead letters in the order in which they failed. It reads them page by page, and ends after an error.
func (q *Queue[T]) Failed(ctx context.Context) iter.Seq2[Info[T], error] {
	return q.client.FailedJobs(ctx)
}

// Stats returns the number of jobs in each state, and the totals of the queue.
func (q *Queue[T]) Stats(ctx context.Context) (Stats, error) {
	status, err := q.client.Status(ctx)
	return status.Jobs, err
}

// SetPolicy replaces the policy. The queue stores it, so it applies to the workers in all languages.
func (q *Queue[T]) SetPolicy(ctx context.Context, p Policy) error {
	_, err := q.client.SetPolicy(ctx, p)
	return err
}

// Client returns the underlying client, which has the less common operations, such as bulk changes, leases without a
// pool, and export. Close the Queue instead of the client.
func (q *Queue[T]) Client() *collections.PriorityQueueClient[int, string, T] { return q.client }

// Close closes the queue on this node, and releases the jobs that it holds. Afterwards, calls fail with
// [collections.ErrClosed]. Close is idempotent.
func (q *Queue[T]) Close() error { return errors.Join(q.client.Close(), q.handle.Close()) }
