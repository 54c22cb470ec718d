package collections

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// MaxAttempts limits how often a job of a [PriorityQueue] is taken: one that was taken n times without [Job.Done] is set
// aside with the state [JobFailed], until [PriorityQueue.Retry]. By default a job is tried for as long as it takes. The
// limit of the handle that took the job last applies.
func MaxAttempts(n int) Option {
	return func(o *options) error {
		if n < 1 {
			return fmt.Errorf("collections: MaxAttempts: %d is less than 1", n)
		}
		o.attempts = uint64(n)
		return nil
	}
}

// Job is an entry of a [PriorityQueue] that this process has taken, see [PriorityQueue.Take]. Its methods are safe for
// concurrent use.
type Job[P cmp.Ordered, K comparable, V any] struct {
	*job
	entry Entry[P, K, V]
}

// Take waits for the first job that is ready, from the highest priority to the lowest, and hides it from other workers
// for the lease, which is at least 100 ms. Call [Job.Done] when it is done. If the lease ends first, because the worker
// has died or is too slow, the job is ready again: each job is done at least once. [PriorityQueue.Work] does all that in a
// loop.
//
// Waiting calls of one node are served in their order. If ctx ends first, the error wraps [ErrNotApplied], and no job is
// taken. Take waits while the queue is offline. It fails with groups.ErrNotKnownYet while members run a program from before
// there were jobs.
//
// At least half of the lease is left when Take returns: after a late response Take renews the lease first, for longer than
// requested if the network is too slow for it. A job whose response was lost is given back as soon as the node reaches the
// group again. The attempt does not count then, unless another worker has taken the job in the meantime.
//
// Take skips jobs that V cannot hold or decode, and logs a warning. They stay in the queue for other workers, with a short
// delay, and use no attempt.
func (q *PriorityQueue[P, K, V]) Take(ctx context.Context, lease time.Duration) (*Job[P, K, V], error) {
	for {
		j, err := q.core.take(ctx, lease)
		if err != nil {
			return nil, err
		}
		if e, ok := q.entry(j.row); ok {
			return &Job[P, K, V]{j, e}, nil
		}
		j.skip()
	}
}

// Entry returns the job as it was when it was taken.
func (j *Job[P, K, V]) Entry() Entry[P, K, V] { return j.entry }

// PushAfter is Push for a job that is ready after a delay. Reads show the entry at once; Take and the pops pass over it
// until then. The delay is counted by the group's clock.
func (q *PriorityQueue[P, K, V]) PushAfter(ctx context.Context, delay time.Duration, priority P, key K, value V) (Outcome[V], error) {
	r := request{act: replica.Push, rank: &priority, key: &key, value: &value}
	if delay > 0 {
		r.act, r.ttl = replica.Schedule, int64(delay)
	}
	return q.push(ctx, r)
}

// Retry makes a job ready that was set aside or has a delay, as if it had never been taken. OK reports whether there was
// such a job.
func (q *PriorityQueue[P, K, V]) Retry(ctx context.Context, key K) (Outcome[V], error) {
	return write[V](ctx, q.handle, request{act: replica.Retry, key: &key})
}

// JobState says whether an entry of a [PriorityQueue] can be taken.
type JobState uint8

// The states.
const (
	JobReady   JobState = iota // Take and the pops find it
	JobDelayed                 // it becomes ready later, see [PriorityQueue.PushAfter] and [Job.Return]
	JobTaken                   // a worker has it
	JobFailed                  // it was set aside, see [MaxAttempts]
)

// String returns the state in lower case.
func (s JobState) String() string {
	if names := [...]string{"ready", "delayed", "taken", "failed"}; int(s) < len(names) {
		return names[s]
	}
	return "unknown"
}

// JobInfo is an entry of a [PriorityQueue] with what has become of it as a job.
type JobInfo[P cmp.Ordered, K comparable, V any] struct {
	Entry    Entry[P, K, V]
	State    JobState
	Attempts int       // how often it was taken
	Worker   string    // name of the node that took it last
	Until    time.Time // when it is ready, or its lease ends, by the group's clock; zero in other states
}

// Jobs returns all entries in the order in which Take finds them, as of the start of the loop.
func (r *PriorityQueueReader[P, K, V]) Jobs() iter.Seq[JobInfo[P, K, V]] {
	return func(yield func(JobInfo[P, K, V]) bool) {
		r.core.jobs(func(x *row, job replica.Job) bool {
			e, ok := r.entry(x)
			if !ok {
				return true
			}
			info := JobInfo[P, K, V]{Entry: e, State: JobState(job.State), Attempts: int(job.Attempts), Worker: job.Worker}
			if job.Until != 0 {
				info.Until = time.Unix(0, job.Until).UTC()
			}
			return yield(info)
		})
	}
}

// Close closes the handle, see [Map]. The jobs that it has taken and not ended are ready for others at once.
func (q PriorityQueue[P, K, V]) Close() error { return q.core.close() } // by value, as every handle has had it
