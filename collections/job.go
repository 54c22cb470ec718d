package collections

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// MaxAttempts limits how often a job of a [PriorityQueue] can be claimed. After n attempts without [Job.Done], the job
// becomes a dead letter: it stays in the state [JobFailed] until [PriorityQueue.Retry] is called. By default there is
// no limit. The limit of the handle that last claimed the job applies, unless the queue's [JobPolicy] sets a limit.
//
// Deprecated: Set [JobPolicy].MaxAttempts with the SetPolicy method of the queue or the worker group. That limit is stored,
// and applies to all workers.
func MaxAttempts(n int) Option {
	return scopeMaxAttempts.of(func(o *options) error {
		if n < 1 {
			return fmt.Errorf("collections: MaxAttempts: %d is less than 1", n)
		}
		o.maxAttempts = uint64(n)
		return nil
	})
}

// Job is an entry of a [PriorityQueue] that this process has claimed with [PriorityQueue.Take]. Its methods are safe
// for concurrent use.
type Job[P cmp.Ordered, K comparable, V any] struct {
	*job
	entry Entry[P, K, V]
}

// Take claims the ready job with the highest priority, and waits if no job is ready. The job is hidden from other
// workers for the duration of the lease, which must be at least 100 ms. Call [Job.Done] to complete it. If the lease
// expires first, because the worker has crashed or is too slow, the job becomes ready again, so each job is processed
// at least once. [PriorityQueue.RunPool] runs these steps in a loop.
//
// Waiting calls on one handle are served in FIFO order. If ctx is done first, the error wraps [ErrNotApplied] and no
// job is claimed. Take waits while the queue is offline. It fails with groups.ErrUnsupportedByMember while a member
// runs a release without job support.
//
// At least half of the lease remains when Take returns. After a late response, Take first renews the lease, and
// lengthens it if the network is too slow for the requested duration. If a response is lost, the node releases the job
// as soon as it reaches the group again. That attempt does not count, unless another worker has claimed the job in the
// meantime.
//
// Take skips jobs that V cannot hold or decode, and logs a warning. Such jobs stay in the queue for other workers, with
// a short delay, and use no attempt.
func (q *PriorityQueue[P, K, V]) Take(ctx context.Context, lease time.Duration) (*Job[P, K, V], error) {
	for {
		j, err := q.jobs.claim(ctx, lease)
		if err != nil {
			return nil, err
		}
		if e, ok := q.entry(j.row); ok {
			return &Job[P, K, V]{j, e}, nil
		}
		j.skip()
	}
}

// Entry returns the queue entry at the time of the claim.
func (j *Job[P, K, V]) Entry() Entry[P, K, V] { return j.entry }

// PushAfter is like Push, but the job becomes ready only after a delay, measured on the group's clock. Reads show the
// entry immediately; Take, PopMin and PopMax skip it until it is ready.
func (q *PriorityQueue[P, K, V]) PushAfter(ctx context.Context, delay time.Duration, priority P, key K, value V) (Outcome[V], error) {
	r := request{act: replica.Push, priority: &priority, key: &key, value: &value}
	if delay > 0 {
		r.act, r.ttl = replica.Schedule, int64(delay)
	}
	return q.push(ctx, r)
}

// Retry makes a failed or delayed job ready and resets its attempts. OK reports whether such a job existed.
func (q *PriorityQueue[P, K, V]) Retry(ctx context.Context, key K) (Outcome[V], error) {
	return write[V](ctx, q.handle, request{act: replica.Retry, key: &key})
}

// JobState is the state of an entry of a [PriorityQueue] as a job.
type JobState uint8

// The job states.
const (
	JobReady   JobState = iota // available to Take, PopMin and PopMax
	JobDelayed                 // becomes ready later; see [PriorityQueue.PushAfter] and [Job.Return]
	JobTaken                   // claimed by a worker
	JobFailed                  // a dead letter; see [JobPolicy]

	// Only a [JobStatus] has the following states.
	JobCompleted // completed within [JobPolicy].ResultTTL
	JobUnknown   // the queue has neither a job nor a result with the key
)

// String returns the state in lower case.
func (s JobState) String() string {
	if names := [...]string{"ready", "delayed", "taken", "failed", "completed"}; int(s) < len(names) {
		return names[s]
	}
	return "unknown"
}

// JobInfo is an entry of a [PriorityQueue] together with its job state.
type JobInfo[P cmp.Ordered, K comparable, V any] struct {
	Entry Entry[P, K, V]
	State JobState
	// Attempts is the number of times that the job was claimed.
	Attempts int
	// Worker is the name of the node that last claimed the job.
	Worker string
	// Until is when a delayed job becomes ready or the lease of a taken job expires, on the group's clock. It is zero
	// in other states.
	Until time.Time

	// Only a managed queue records the following fields. Times are on the group's clock.

	// Enqueued is when the job was pushed, or when the queue became managed if that was later.
	Enqueued time.Time
	// LastError describes the latest failed attempt, in at most 1,024 bytes. It is empty if no attempt has failed.
	LastError string
	// FailedAt is when a dead letter failed. It is zero in other states.
	FailedAt time.Time
}

// Jobs returns all entries in the order in which Take considers them, as of the start of the loop.
func (r *PriorityQueueReader[P, K, V]) Jobs() iter.Seq[JobInfo[P, K, V]] { return r.jobInfos(false) }

func (r *PriorityQueueReader[P, K, V]) jobInfos(onlyFailed bool) iter.Seq[JobInfo[P, K, V]] {
	return func(yield func(JobInfo[P, K, V]) bool) {
		r.local.jobs(onlyFailed, func(x *row, j *replica.JobRow) bool {
			e, ok := r.entry(x)
			return !ok || yield(jobInfoOf(e, j))
		})
	}
}

func jobInfoOf[P cmp.Ordered, K comparable, V any](e Entry[P, K, V], j *replica.JobRow) JobInfo[P, K, V] {
	info := JobInfo[P, K, V]{
		Entry: e, State: JobState(j.Job.State), Attempts: int(j.Job.Attempts), Worker: j.Job.Worker,
		Until: timeOrZero(j.Job.Until), Enqueued: timeOrZero(j.Origin.EnqueuedAt), LastError: j.Job.LastError,
	}
	if info.State == JobFailed {
		info.FailedAt = timeOrZero(j.Job.Since)
	}
	return info
}

// Close closes the handle; see [Map]. It releases the jobs that the handle still holds, so other workers can claim them
// immediately.
func (q PriorityQueue[P, K, V]) Close() error { return q.core.close() } // the value receiver is part of the API
