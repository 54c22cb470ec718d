package collections

import (
	"context"
	"encoding/json"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// MaxResultSize is the maximum size of a job's result as JSON, in bytes: just under 4 MiB.
const MaxResultSize = MaxAppendBytes

const _ = uint(replica.MaxResultSize-MaxResultSize) + uint(MaxResultSize-replica.MaxResultSize) // the limits must be equal

var (
	// ErrJobFailed reports that the job of a [PriorityQueue.Wait] is a dead letter, or that a job has become one because its
	// result cannot be stored. The error's text has the job's last error.
	ErrJobFailed = fault.ErrJobFailed

	// ErrJobUnknown reports that a queue has neither a job nor a result for a key. The job was never enqueued, was removed, or
	// was completed longer ago than [JobPolicy].ResultTTL.
	ErrJobUnknown = fault.ErrJobUnknown
)

// JobStatus is the state of the latest job with a key.
type JobStatus struct {
	Key   JSON
	State JobState
	// Attempts, LastError, Traceback and Until are as in [JobInfo]. A completed job has a LastError if an earlier attempt has failed.
	Attempts  int
	LastError string
	Traceback string
	Until     time.Time
	// FinishedAt is when the job was completed or became a dead letter, on the group's clock. It is zero in other states.
	FinishedAt time.Time
	// Result is the result of a completed job. It is nil if the worker has set none.
	Result json.RawMessage
}

// SetResult sets the value that the queue keeps when the job is completed, by [Job.Done], by [Job.DoneAndEnqueue] or by a pool.
// The value is encoded with encoding/json. SetResult does nothing unless the queue's [JobPolicy] had a ResultTTL when the job was
// claimed.
//
// If the value cannot be encoded or exceeds [MaxResultSize], the error is [Permanent]. Unless a later call succeeds, the job
// then becomes a dead letter instead of being completed, and Done fails with [ErrJobFailed]. A handler can end with
//
//	return job.SetResult(receipt)
func (j *Job[P, K, V]) SetResult(result any) error { return j.held.SetResult(result) }

// CompleteLeaseWith is [Job.SetResult] and [Job.DoneAndEnqueue] for a detached lease; see [PriorityQueue.ExtendLease]. The result
// may be nil. If it is invalid or exceeds [MaxResultSize], the job becomes a dead letter, and the error wraps [ErrJobFailed].
func (q *PriorityQueue[P, K, V]) CompleteLeaseWith(ctx context.Context, token LeaseToken, result json.RawMessage, next ...JobSpec[P, K, V]) error {
	return q.jobs.CompleteLease(ctx, string(token), result, jobRequests(next))
}

// JobStatus returns the state of the job with a key, from a linearizable read. The state is [JobCompleted] for as long as the
// queue keeps the job's result, and [JobUnknown] afterwards; see [JobPolicy].ResultTTL.
func (q *PriorityQueue[P, K, V]) JobStatus(ctx context.Context, key K) (JobStatus, error) {
	s, err := q.jobs.JobStatus(ctx, &key, false)
	return publicJobStatus(s), err
}

// Wait waits until the job with a key is completed, and returns its status with its result. It keeps waiting while the job is
// retried or replaced, and while the queue is offline.
//
// If the job becomes a dead letter, Wait returns its status and an error that wraps [ErrJobFailed]. If the queue does not know
// the key, the error wraps [ErrJobUnknown]. That includes every completed job unless the [JobPolicy] has a ResultTTL, and
// a job whose result was dropped because the disk or the memory was full; the LastError of its status then says so.
func (q *PriorityQueue[P, K, V]) Wait(ctx context.Context, key K) (JobStatus, error) {
	s, err := q.jobs.JobStatus(ctx, &key, true)
	return publicJobStatus(s), err
}

// CompletedJobs returns a page of the completed jobs that the queue keeps, starting with the job whose result expires last. cursor
// is empty or the Cursor of the previous page, and limit is as in [PageQuery].
func (q *PriorityQueueClient[P, K, V]) CompletedJobs(ctx context.Context, cursor string, limit int) (Page[JobStatus], error) {
	jobs, p, err := q.core.CompletedJobs(ctx, cursor, limit)
	return Page[JobStatus]{Items: convertAll(jobs, publicJobStatus), More: p.More, Cursor: p.Cursor, Version: p.Version}, err
}

// publicJobStatus converts a status whose key is JSON.
func publicJobStatus(s exchange.JobStatus) JobStatus {
	failure := names.ParseFailure(s.LastError)
	out := JobStatus{
		Key: JSON(s.Key), State: JobState(s.State), Attempts: int(min(s.Attempts, math.MaxInt)),
		LastError: failure.Message, Traceback: failure.Traceback,
		Until: engine.TimeOrZero(s.Until), FinishedAt: engine.TimeOrZero(s.At),
	}
	if s.Result != "" {
		out.Result = json.RawMessage(s.Result)
	}
	return out
}
