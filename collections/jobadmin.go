package collections

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// SetPaused pauses or resumes the queue for all workers. A paused queue accepts jobs, and running jobs can be settled, but Take
// waits as if no job were ready. Schedules, PopMin and PopMax are not affected. [JobStats].Paused reports the state.
func (q *PriorityQueue[P, K, V]) SetPaused(ctx context.Context, paused bool) error {
	_, err := q.jobs.administer(ctx, replica.PauseOp(paused))
	return err
}

// ClearAll is like Clear, and also forgets the completed jobs: their results, and the keys that [JobSpec].UniqueFor would skip.
// The policy and the schedules stay. It is meant for tests that reuse a queue.
func (q *PriorityQueue[P, K, V]) ClearAll(ctx context.Context) (Outcome[int], error) {
	return q.jobs.administer(ctx, replica.Op{Act: replica.Clear}, replica.Op{Act: replica.PurgeCompleted})
}

// Purge removes all jobs in a state. Outcome.Value is their number. For [JobCompleted], it forgets the results and the keys that
// [JobSpec].UniqueFor would skip. For [JobFailed], it is [PriorityQueue.PurgeFailed]. Taken jobs cannot be purged.
func (q *PriorityQueue[P, K, V]) Purge(ctx context.Context, state JobState) (Outcome[int], error) {
	return q.jobs.purge(ctx, state)
}

// RetryMany is [PriorityQueue.Retry] for several keys, in batches like [Map.PutAll]. Outcome.Value is the number of failed or
// delayed jobs among them.
func (q *PriorityQueue[P, K, V]) RetryMany(ctx context.Context, keys ...K) (Outcome[int], error) {
	return writeKeys(ctx, q.handle, replica.RetryJob, keys)
}

// RetryDelayed is [PriorityQueue.Retry] for all delayed jobs. Outcome.Value is their number.
func (q *PriorityQueue[P, K, V]) RetryDelayed(ctx context.Context) (Outcome[int], error) {
	return q.jobs.administer(ctx, replica.Op{Act: replica.RetryDelayed})
}

// administer implements jobCore.
func (w jobWriter) administer(ctx context.Context, ops ...replica.Op) (Outcome[int], error) {
	res, version, err := w.coll.applyIdentified(ctx, replica.NewCommand(0, ops...))
	if ops[0].Act == replica.PurgeCompleted {
		return countOutcome(res.Added, version, res.Replayed), err
	}
	return countOutcome(res.Count, version, res.Replayed), err
}

// purge implements jobCore.
func (w jobWriter) purge(ctx context.Context, state JobState) (Outcome[int], error) {
	switch state {
	case JobReady, JobDelayed:
		return w.administer(ctx, replica.PurgeJobsOp(replica.JobState(state)))
	case JobFailed:
		return w.applyToFailed(ctx, replica.PurgeFailed)
	case JobCompleted:
		return w.administer(ctx, replica.Op{Act: replica.PurgeCompleted})
	default:
		return Outcome[int]{}, w.coll.reject(fmt.Errorf("%v jobs cannot be purged", state))
	}
}
