package collections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// JobSpec describes a job to enqueue.
type JobSpec[P cmp.Ordered, K comparable, V any] struct {
	// Priority orders the ready jobs: the highest runs first, and equal priorities run in FIFO order.
	Priority P
	// Key identifies the job. Unless the job is unique, it replaces an existing job with the same key.
	Key   K
	Value V

	// Delay is how long the job waits before it is ready, on the group's clock. Zero or less means no delay.
	Delay time.Duration

	// Unique skips the job if a job with the same key is ready, delayed or taken. It still replaces a dead letter.
	Unique bool
	// UniqueFor, if positive, implies Unique and also skips the job if a job with the same key was completed less than
	// UniqueFor ago. The queue remembers a completed job's key for that job's own UniqueFor.
	UniqueFor time.Duration
}

// jobRequest is the untyped form of a JobSpec.
type jobRequest struct {
	request
	unique    bool
	uniqueFor time.Duration
}

func jobRequests[P cmp.Ordered, K comparable, V any](jobs []JobSpec[P, K, V]) []jobRequest {
	requests := make([]jobRequest, len(jobs))
	for i := range jobs {
		j := &jobs[i]
		push := request{act: replica.Push, priority: &j.Priority, key: &j.Key, value: &j.Value, ttl: int64(max(j.Delay, 0))}
		requests[i] = jobRequest{push, j.Unique || j.UniqueFor > 0, max(j.UniqueFor, 0)}
	}
	return requests
}

// Enqueue adds jobs in one atomic write of at most 1 MiB, and makes the queue managed; see [PriorityQueue].
// Outcome.Value is the number of jobs that were added or replaced; unique jobs that were skipped do not count.
//
// Unlike Push, Enqueue never evicts an entry. If a [Bounded] queue has no room for all jobs, it adds none of them and
// fails with [ErrQueueFull].
//
// After [ErrOutcomeUnknown], it is safe to repeat the call within the jobs' UniqueFor.
func (q *PriorityQueue[P, K, V]) Enqueue(ctx context.Context, jobs ...JobSpec[P, K, V]) (Outcome[int], error) {
	return q.jobs.enqueue(ctx, jobRequests(jobs))
}

// DoneAndEnqueue completes the job and enqueues the next jobs on the same queue in one atomic write. It does not
// conflict with the writes of other workers. A next job may have the key of the completed job.
//
// DoneAndEnqueue reports the errors of [Job.Done] and [PriorityQueue.Enqueue]. If the error wraps [ErrLost], no job
// was enqueued. After [ErrQueueFull], the worker still holds the job.
func (j *Job[P, K, V]) DoneAndEnqueue(ctx context.Context, next ...JobSpec[P, K, V]) error {
	return j.doneAndEnqueue(ctx, jobRequests(next))
}

func (j *job) doneAndEnqueue(ctx context.Context, next []jobRequest) error {
	ops, err := claimerOf(j).appendEnqueues([]replica.Op{j.completeOp()}, next)
	if err != nil {
		return err
	}
	return j.settle(ctx, ops...)
}

// enqueue implements jobCore.
func (c *claimer) enqueue(ctx context.Context, jobs []jobRequest) (Outcome[int], error) {
	return c.enqueueJobs(ctx, jobs, c.expectJobs)
}

// enqueueJobs executes an Enqueue. It calls announce before it sends ready jobs to a managed queue.
func (w jobWriter) enqueueJobs(ctx context.Context, jobs []jobRequest, announce func(n int)) (Outcome[int], error) {
	if err := w.coll.backend.prepareWrite(ctx); err != nil {
		return Outcome[int]{}, err
	}
	if len(jobs) > 0 {
		if _, err := w.coll.prepareRequest(ctx, &jobs[0].request); err != nil {
			return countOutcome(0, w.coll.backend.version(), false), fmt.Errorf("job 0: %w", err)
		}
	}
	ops, err := w.appendEnqueues(nil, jobs)
	if err != nil || len(ops) == 0 {
		return countOutcome(0, w.coll.backend.version(), false), err
	}
	if w.coll.instance.hasFormat(replica.FormatManaged) && ops[0].TTL == 0 {
		announce(len(ops))
	}
	res, version, err := w.coll.applyIdentified(ctx, w.coll.command(ops...))
	if err == nil && res.Problem == replica.QueueFull {
		return Outcome[int]{}, w.coll.reject(errNoRoom)
	}
	return countOutcome(res.Count, version, res.Replayed), err
}

// errNoRoom is the [ErrQueueFull] of an Enqueue, which also fails if the queue is full of waiting jobs.
var errNoRoom error = noRoomError{}

type noRoomError struct{}

func (noRoomError) Error() string        { return "the queue has no room for the jobs" }
func (noRoomError) Is(target error) bool { return errors.Is(ErrQueueFull, target) }

// appendEnqueues encodes jobs and appends their operations.
func (w jobWriter) appendEnqueues(ops []replica.Op, jobs []jobRequest) ([]replica.Op, error) {
	for i := range jobs {
		op, err := w.coll.encodeRequest(&jobs[i].request)
		if err != nil {
			return nil, fmt.Errorf("job %d: %w", i, err)
		}
		ops = append(ops, replica.EnqueueOp(op, jobs[i].unique, jobs[i].uniqueFor))
	}
	return ops, nil
}
