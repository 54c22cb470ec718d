package collections

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// Job is an entry of a [PriorityQueue] that this process has claimed with [PriorityQueue.Take]. Its methods are safe
// for concurrent use.
type Job[P cmp.Ordered, K comparable, V any] struct {
	jobOps
	entry Entry[P, K, V]
}

// jobOps provides the methods that [Job] and [LogJob] have in common.
type jobOps struct{ held jobqueue.Job }

// Take claims the ready job with the highest priority, and waits if no job is ready. The job is hidden from other
// workers for the duration of the lease, which must be at least 100 ms. Call [Job.Done] to complete it. If the lease
// expires first, because the worker has crashed or is too slow, the job becomes ready again, so each job is processed
// at least once. [PriorityQueue.RunPool] runs these steps in a loop.
//
// Waiting calls on one handle are served in FIFO order. If ctx is done first, the error wraps [ErrNotApplied] and no
// job is claimed. Take waits while the queue is offline.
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
		j, err := q.jobs.Take(ctx, lease)
		if err != nil {
			return nil, err
		}
		var e Entry[P, K, V]
		if x := j.Claim().Row; x != nil && x.ReadJob(&e.Key, &e.Priority, &e.Value) {
			return &Job[P, K, V]{jobOps{j}, e}, nil
		}
		j.Skip()
	}
}

// Entry returns the queue entry at the time of the claim.
func (j *Job[P, K, V]) Entry() Entry[P, K, V] { return j.entry }

// PushAfter is like Push, but the job becomes ready only after a delay, measured on the group's clock. Reads show the
// entry immediately; Take, PopMin and PopMax skip it until it is ready.
func (q *PriorityQueue[P, K, V]) PushAfter(ctx context.Context, delay time.Duration, priority P, key K, value V) (Outcome[V], error) {
	r := engine.Request{Act: replica.Push, Priority: &priority, Key: &key, Value: &value}
	if delay > 0 {
		r.Act, r.TTL = replica.Schedule, int64(delay)
	}
	return q.push(ctx, r)
}

// Retry makes a failed or delayed job ready and resets its attempts. OK reports whether such a job existed.
func (q *PriorityQueue[P, K, V]) Retry(ctx context.Context, key K) (Outcome[V], error) {
	return write[V](ctx, q.handle, engine.Request{Act: replica.Retry, Key: &key})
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
func (s JobState) String() string { return exchange.JobStateName(replica.JobState(s)) }

// JobInfo is an entry of a [PriorityQueue] together with its job state.
type JobInfo[P cmp.Ordered, K comparable, V any] struct {
	Entry Entry[P, K, V]
	State JobState
	// Attempts is the number of times that the job was claimed.
	Attempts int
	// Worker is the name of the node that last claimed the job, or the name that an HTTP worker has sent.
	Worker string
	// Until is when a delayed job becomes ready or the lease of a taken job expires, on the group's clock. It is zero
	// in other states.
	Until time.Time

	// The following times are on the group's clock.

	// Enqueued is when the job was pushed.
	Enqueued time.Time
	// LastError is the error message of the latest failed attempt, in at most 1,024 bytes. It is empty if no attempt has failed.
	LastError string
	// Traceback holds the innermost calls of that attempt if it ended with a panic, or with an exception in Python or JavaScript.
	// It is truncated so that LastError and Traceback together fit into 1,024 bytes.
	Traceback string
	// FailedAt is when a dead letter failed. It is zero in other states.
	FailedAt time.Time
}

// Jobs returns all entries in the order in which Take considers them, as of the start of the loop.
func (r *PriorityQueueReader[P, K, V]) Jobs() iter.Seq[JobInfo[P, K, V]] { return r.jobInfos(false) }

//go:noinline
func (r *PriorityQueueReader[P, K, V]) jobInfos(onlyFailed bool) iter.Seq[JobInfo[P, K, V]] {
	return func(yield func(JobInfo[P, K, V]) bool) {
		r.local.Jobs(onlyFailed, func(x *engine.Row, j *replica.JobRow) bool {
			e, ok := r.entry(x)
			return !ok || yield(jobInfoOf(e, j))
		})
	}
}

func jobInfoOf[P cmp.Ordered, K comparable, V any](e Entry[P, K, V], j *replica.JobRow) JobInfo[P, K, V] {
	failure := names.ParseFailure(j.Job.LastError)
	info := JobInfo[P, K, V]{
		Entry: e, State: JobState(j.Job.State), Attempts: int(j.Job.Attempts), Worker: j.Job.Worker,
		Until: engine.TimeOrZero(j.Job.Until), Enqueued: engine.TimeOrZero(j.Origin.EnqueuedAt),
		LastError: failure.Message, Traceback: failure.Traceback,
	}
	if info.State == JobFailed {
		info.FailedAt = engine.TimeOrZero(j.Job.Since)
	}
	return info
}

// Close closes the handle; see [Map]. It releases the jobs that the handle still holds, so other workers can claim them
// immediately.
func (q PriorityQueue[P, K, V]) Close() error { return q.core.Close() } // the value receiver is part of the API

// JobSpec describes a job to enqueue.
type JobSpec[P cmp.Ordered, K comparable, V any] struct {
	// Priority orders the ready jobs: the highest runs first, and equal priorities run in FIFO order.
	Priority P
	// Key identifies the job. Unless the job is unique, it replaces an existing job with the same key.
	Key   K
	Value V

	// Delay is how long the job waits before it is ready, on the group's clock. Zero or less means no delay.
	Delay time.Duration

	// Unique skips the job if a job with the same key is ready, delayed or taken. If a dead letter has the key, the call
	// fails with [ErrDeadLetter].
	Unique bool
	// UniqueFor, if positive, implies Unique and also skips the job if a job with the same key was completed less than
	// UniqueFor ago. The queue remembers a completed job's key for that job's own UniqueFor.
	UniqueFor time.Duration
}

func jobRequests[P cmp.Ordered, K comparable, V any](jobs []JobSpec[P, K, V]) []jobqueue.Request {
	requests := make([]jobqueue.Request, len(jobs))
	for i := range jobs {
		j := &jobs[i]
		push := engine.Request{Act: replica.Push, Priority: &j.Priority, Key: &j.Key, Value: &j.Value, TTL: int64(max(j.Delay, 0))}
		requests[i] = jobqueue.Request{Request: push, Unique: j.Unique || j.UniqueFor > 0, UniqueFor: max(j.UniqueFor, 0)}
	}
	return requests
}

// Enqueue adds jobs in one atomic write of at most 4 MiB.
// Outcome.Value is the number of jobs that were added or replaced; unique jobs that were skipped do not count.
//
// Unlike Push, Enqueue never evicts an entry. If a [Bounded] queue has no room for all jobs, it adds none of them and
// fails with [ErrQueueFull]. If a unique job has the key of a dead letter, it adds none and fails with [ErrDeadLetter].
//
// After [ErrOutcomeUnknown], it is safe to repeat the call within the jobs' UniqueFor.
func (q *PriorityQueue[P, K, V]) Enqueue(ctx context.Context, jobs ...JobSpec[P, K, V]) (Outcome[int], error) {
	return counted(q.jobs.Enqueue(ctx, jobRequests(jobs)))
}

// DoneAndEnqueue completes the job and enqueues the next jobs on the same queue in one atomic write. It does not
// conflict with the writes of other workers. A next job may have the key of the completed job.
//
// DoneAndEnqueue reports the errors of [Job.Done] and [PriorityQueue.Enqueue]. If the error wraps [ErrLost], no job
// was enqueued. After [ErrQueueFull] or [ErrDeadLetter], the worker still holds the job.
func (j *Job[P, K, V]) DoneAndEnqueue(ctx context.Context, next ...JobSpec[P, K, V]) error {
	return j.held.DoneAndEnqueue(ctx, jobRequests(next))
}

// Attempt returns the number of the current attempt, starting at 1.
func (j jobOps) Attempt() int { return j.held.Claim().Attempt }

// Enqueued returns when the job was pushed, on the group's clock.
func (j jobOps) Enqueued() time.Time { return engine.TimeOrZero(j.held.Claim().Origin.EnqueuedAt) }

// LastError describes the job's latest failed attempt. It is empty if no attempt has failed.
func (j jobOps) LastError() string { return names.ParseFailure(j.held.Claim().LastError).Message }

// Traceback returns the traceback of the job's latest failed attempt, if it has one; see [JobInfo].
func (j jobOps) Traceback() string { return names.ParseFailure(j.held.Claim().LastError).Traceback }

// Done completes the job and removes it from the queue. It succeeds even after the lease has expired, unless another
// worker has claimed or completed the job, or the entry was replaced or removed. In those cases the error wraps
// [ErrLost].
//
// If ctx is done first, the error wraps [ErrOutcomeUnknown] and the node keeps trying for a few seconds. A second call
// waits for the result of the first.
//
// If ctx is the context of a transaction on the queue, Done becomes part of the transaction: the job is completed if
// and only if the transaction commits.
func (j jobOps) Done(ctx context.Context) error { return j.held.Done(ctx) }

// Return releases the job. It becomes ready again after the delay, or immediately if the delay is zero, and keeps its
// position among the jobs of its priority. A job that has used all its attempts moves to the failed (dead-letter) state
// instead. Return reports the same errors as Done.
func (j jobOps) Return(ctx context.Context, after time.Duration) error {
	return j.held.Return(ctx, after)
}

// Fail records a failed attempt with the text of cause. The queue
// retries the job according to its [JobPolicy]. An error from [Permanent] or [Snooze] has its documented effect instead.
// Fail reports the same errors as Done.
func (j jobOps) Fail(ctx context.Context, cause error) error { return j.held.Fail(ctx, cause) }

// Extend makes the lease expire after the given duration from now, unless it is extended again. If the error wraps
// [ErrLost], the worker has lost the job and should stop working on it; see also [ErrSuperseded].
func (j jobOps) Extend(ctx context.Context, lease time.Duration) error {
	return j.held.Extend(ctx, lease)
}

// TraceContext returns ctx with the trace context and baggage of the job's push, so that new spans join that trace. It
// returns ctx unchanged if the push was not traced. The context of a handler already has
// this trace context.
func (j jobOps) TraceContext(ctx context.Context) context.Context {
	return engine.WithJobTrace(ctx, j.held.Claim().Origin.Trace)
}
