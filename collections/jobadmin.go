package collections

import (
	"context"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// SetPaused pauses or resumes the queue for all workers. A paused queue accepts jobs, and running jobs can be settled, but Take
// waits as if no job were ready. Schedules, PopMin and PopMax are not affected. [JobStats].Paused reports the state.
func (q *PriorityQueue[P, K, V]) SetPaused(ctx context.Context, paused bool) error {
	_, err := q.jobs.Administer(ctx, replica.PauseOp(paused))
	return err
}

// ClearAll is like Clear, and also forgets the completed jobs: their results, and the keys that [JobSpec].UniqueFor would skip.
// The policy and the schedules stay. It is meant for tests that reuse a queue.
func (q *PriorityQueue[P, K, V]) ClearAll(ctx context.Context) (Outcome[int], error) {
	return counted(q.jobs.Administer(ctx, replica.Op{Act: replica.Clear}, replica.Op{Act: replica.PurgeCompleted}))
}

// Purge removes all jobs in a state. Outcome.Value is their number. For [JobCompleted], it forgets the results and the keys that
// [JobSpec].UniqueFor would skip. For [JobFailed], it is [PriorityQueue.PurgeFailed]. Taken jobs cannot be purged.
func (q *PriorityQueue[P, K, V]) Purge(ctx context.Context, state JobState) (Outcome[int], error) {
	return counted(q.jobs.Purge(ctx, replica.JobState(state)))
}

// RetryMany is [PriorityQueue.Retry] for several keys, in batches like [Map.PutAll]. Outcome.Value is the number of failed or
// delayed jobs among them.
func (q *PriorityQueue[P, K, V]) RetryMany(ctx context.Context, keys ...K) (Outcome[int], error) {
	return writeKeys(ctx, q.handle, replica.RetryJob, keys)
}

// RetryDelayed is [PriorityQueue.Retry] for all delayed jobs. Outcome.Value is their number.
func (q *PriorityQueue[P, K, V]) RetryDelayed(ctx context.Context) (Outcome[int], error) {
	return counted(q.jobs.Administer(ctx, replica.Op{Act: replica.RetryDelayed}))
}

// FailedJobs returns the dead letters as of the start of the loop, in the order in which they failed.
func (r *PriorityQueueReader[P, K, V]) FailedJobs() iter.Seq[JobInfo[P, K, V]] {
	return r.jobInfos(true)
}

// RetryFailed makes all dead letters ready and resets their attempts, even if that fills a [Bounded] queue beyond its
// capacity.
//
// Outcome.Value is the number of jobs. They are changed in atomic batches of 4,096, and after an error Outcome.Value
// counts the completed batches. Jobs that fail after the first batch are not included.
func (q *PriorityQueue[P, K, V]) RetryFailed(ctx context.Context) (Outcome[int], error) {
	return counted(q.jobs.ApplyToFailed(ctx, replica.RetryFailed))
}

// PurgeFailed removes all dead letters. Like [PriorityQueue.RetryFailed], it works in batches.
func (q *PriorityQueue[P, K, V]) PurgeFailed(ctx context.Context) (Outcome[int], error) {
	return counted(q.jobs.ApplyToFailed(ctx, replica.PurgeFailed))
}

// JobPolicy describes how a [PriorityQueue] retries jobs, and how long it keeps dead letters and results. It is stored in the
// queue, so it applies to all workers. A zero field selects its default.
type JobPolicy struct {
	// MaxAttempts is the number of attempts after which a job becomes a dead letter. By default there is no limit.
	MaxAttempts int

	// Backoff is the delay after the first failed attempt. The default is 1 s, and the minimum is 1 ms.
	Backoff time.Duration
	// MaxBackoff limits the delay before jitter is applied. The default is 5 min or Backoff, whichever is longer. The
	// maximum is 365 days.
	MaxBackoff time.Duration
	// Multiplier is the factor by which the delay grows with each attempt, from 1 to 100. The default is 2.
	Multiplier float64
	// Jitter is the fraction by which a delay deviates at random in either direction, up to 1. The default is 0.25. A
	// negative value disables jitter. Multiplier and Jitter are rounded to two decimal places.
	Jitter float64

	// FailedTTL is how long a dead letter is kept after its last attempt. By default there is no limit.
	FailedTTL time.Duration
	// MaxFailed is the number of dead letters that are kept; the oldest are removed first, and counted in
	// [JobStats].Dropped. By default none are removed, and a [Bounded] queue rejects new jobs with [ErrQueueFull] while it has
	// more dead letters than its bound.
	MaxFailed int

	// ResultTTL is how long the queue keeps the status and the result of a completed job; see [PriorityQueue.Wait]. By default
	// it keeps neither. A change applies to the jobs that are completed later.
	ResultTTL time.Duration
	// MaxResultBytes limits the total size of the kept jobs. Each counts its key, its result, its last error and 128 bytes. The
	// jobs that would expire first are removed, and counted in [JobStats].ResultsDropped. The default is 64 MiB, and the minimum
	// is 1 MiB. Without a ResultTTL it is ignored.
	MaxResultBytes int64
}

// Validate returns the error with which SetPolicy would reject the policy, or nil.
func (p JobPolicy) Validate() error {
	_, err := jobqueue.ResolvePolicy(collectionadmin.JobPolicy(p))
	return err
}

// Policy returns the queue's policy in the local replica, with the defaults for the backoff filled in.
func (r *PriorityQueueReader[P, K, V]) Policy() JobPolicy {
	return JobPolicy(jobqueue.JobPolicyOf(r.local.Policy()))
}

// SetPolicy replaces the queue's policy. The new attempt limit and
// backoff apply from each job's next claim or failure on. Dead letters beyond the new limits are removed immediately.
func (q *PriorityQueue[P, K, V]) SetPolicy(ctx context.Context, p JobPolicy) (Version, error) {
	return q.jobs.SetPolicy(ctx, collectionadmin.JobPolicy(p))
}
