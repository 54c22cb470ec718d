package collections

import (
	"context"
	"iter"
	"math"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// FailedJobs returns the dead letters as of the start of the loop. A managed queue returns them in the order in which
// they failed.
func (r *PriorityQueueReader[P, K, V]) FailedJobs() iter.Seq[JobInfo[P, K, V]] {
	return r.jobInfos(true)
}

// RetryFailed makes all dead letters ready and resets their attempts, even if that fills a [Bounded] queue beyond its
// capacity. It makes the queue managed; see [PriorityQueue].
//
// Outcome.Value is the number of jobs. They are changed in atomic batches of 4,096, and after an error Outcome.Value
// counts the completed batches. Jobs that fail after the first batch are not included.
func (q *PriorityQueue[P, K, V]) RetryFailed(ctx context.Context) (Outcome[int], error) {
	return q.jobs.applyToFailed(ctx, replica.RetryFailed)
}

// PurgeFailed removes all dead letters. Like [PriorityQueue.RetryFailed], it works in batches and makes the queue
// managed.
func (q *PriorityQueue[P, K, V]) PurgeFailed(ctx context.Context) (Outcome[int], error) {
	return q.jobs.applyToFailed(ctx, replica.PurgeFailed)
}

// applyToFailed implements jobCore.
func (w jobWriter) applyToFailed(ctx context.Context, act replica.Action) (Outcome[int], error) {
	id, err := w.coll.backend.writeID(ctx)
	if err != nil {
		return Outcome[int]{}, err
	}
	total, version, failedBy := 0, w.coll.backend.version(), int64(math.MaxInt64)
	request := replica.NewCommand(0, replica.FailedJobsOp(act, failedBy))
	for step := uint64(0); ; step++ {
		cmd := replica.NewCommand(0, replica.FailedJobsOp(act, failedBy))
		cmd.Identity = id.identity(&request, step)
		res, v, err := w.coll.backend.apply(ctx, cmd)
		if err != nil {
			return countOutcome(total, version, false), err
		}
		total, version = total+res.Count, v
		if res.Count < replica.FailedBatchSize {
			return countOutcome(total, version, res.Replayed), nil
		}
		appliedAt := w.coll.backend.now() // a client has no better bound
		w.coll.backend.inspect(func(m *stateMachine) { appliedAt = m.data.Applied().Time })
		failedBy = min(failedBy, appliedAt)
	}
}
