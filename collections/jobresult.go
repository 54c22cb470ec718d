package collections

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// MaxResultSize is the maximum size of a job's result as JSON, in bytes.
const MaxResultSize = 256 << 10

const _ = uint(replica.MaxResultSize - MaxResultSize) // the replicas must accept every result

var (
	// ErrJobFailed reports that the job of a [PriorityQueue.Wait] is a dead letter. The error's text has the job's last error.
	ErrJobFailed = errors.New("the job has failed")

	// ErrJobUnknown reports that a queue has neither a job nor a result for a key. The job was never enqueued, was removed, or
	// was completed longer ago than [JobPolicy].ResultTTL.
	ErrJobUnknown = errors.New("the queue has no job and no result with this key")
)

// JobStatus is the state of the latest job with a key.
type JobStatus struct {
	Key   JSON
	State JobState
	// Attempts, LastError and Until are as in [JobInfo]. A completed job has a LastError if an earlier attempt has failed.
	Attempts  int
	LastError string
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
// If the value cannot be encoded or exceeds [MaxResultSize], the error is [Permanent]. A handler can therefore end with
//
//	return job.SetResult(receipt)
func (j *Job[P, K, V]) SetResult(result any) error { return j.setResult(result) }

func (j *job) setResult(result any) error {
	if !j.keepsResult {
		return nil
	}
	encoded, err := encodeResult(result)
	if err != nil {
		return Permanent(err)
	}
	j.result.Store(&encoded)
	return nil
}

// completeOp returns the operation that completes the job with its result.
func (j *job) completeOp() replica.Op {
	if result := j.result.Load(); result != nil {
		return replica.CompleteWithResultOp(j.ref(), *result)
	}
	return replica.CompleteOp(j.ref())
}

func encodeResult(result any) (string, error) {
	encoded, err := anyCoder{}.append(nil, result)
	switch {
	case err != nil:
		return "", notApplied(fmt.Errorf("cannot encode the job's result: %w", err))
	case len(encoded) > MaxResultSize:
		return "", fmt.Errorf("collections: the job's result has %d bytes, and the limit is %d: %w", len(encoded), MaxResultSize, groups.ErrTooLarge)
	}
	return string(encoded), nil
}

// CompleteLeaseWith is [Job.SetResult] and [Job.DoneAndEnqueue] for a detached lease; see [PriorityQueue.ExtendLease]. The result
// may be nil. If it is invalid or exceeds [MaxResultSize], the job is not completed.
func (q *PriorityQueue[P, K, V]) CompleteLeaseWith(ctx context.Context, token LeaseToken, result json.RawMessage, next ...JobSpec[P, K, V]) error {
	return q.jobs.completeLease(ctx, token, result, jobRequests(next))
}

// completeLease implements jobCore.
func (w jobWriter) completeLease(ctx context.Context, token LeaseToken, result json.RawMessage, next []jobRequest) (err error) {
	var encoded string
	if result != nil {
		if encoded, err = encodeResult(result); err != nil {
			w.coll.backend.abort(err)
			return err
		}
	}
	if len(next) > 0 {
		if err := w.coll.ensureDeclared(ctx); err != nil {
			return err
		}
	}
	enqueues, err := w.appendEnqueues(nil, next)
	if err != nil {
		return err
	}
	return w.applyToLease(ctx, token, func(j replica.JobRef) replica.Op { return replica.CompleteWithResultOp(j, encoded) }, enqueues...)
}

// JobStatus returns the state of the job with a key, from a linearizable read. The state is [JobCompleted] for as long as the
// queue keeps the job's result, and [JobUnknown] afterwards; see [JobPolicy].ResultTTL.
func (q *PriorityQueue[P, K, V]) JobStatus(ctx context.Context, key K) (JobStatus, error) {
	return q.jobs.jobStatus(ctx, &key, false)
}

// Wait waits until the job with a key is completed, and returns its status with its result. It keeps waiting while the job is
// retried or replaced, and while the queue is offline.
//
// If the job becomes a dead letter, Wait returns its status and an error that wraps [ErrJobFailed]. If the queue does not know
// the key, the error wraps [ErrJobUnknown]. That includes every completed job unless the [JobPolicy] has a ResultTTL.
func (q *PriorityQueue[P, K, V]) Wait(ctx context.Context, key K) (JobStatus, error) {
	return q.jobs.jobStatus(ctx, &key, true)
}

// jobStatus implements jobCore.
func (c *claimer) jobStatus(ctx context.Context, key any, wait bool) (JobStatus, error) {
	if !wait {
		return c.readJobStatus(ctx, key, false)
	}
	s, err := c.readJobStatus(ctx, key, true)
	for isTransient(err) && c.coll.backend.sleep(ctx, offlineRetryDelay) {
		s, err = c.readJobStatus(ctx, key, true)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return s, notApplied(context.Cause(ctx))
	case err == nil && s.State == JobFailed:
		return s, fmt.Errorf("collections: job %s: %w: %s", s.Key, ErrJobFailed, s.LastError)
	case err == nil && s.State == JobUnknown:
		return s, fmt.Errorf("collections: job %s: %w; it keeps completed jobs only for the policy's ResultTTL", s.Key, ErrJobUnknown)
	}
	return s, err
}

func (c *claimer) readJobStatus(ctx context.Context, key any, wait bool) (JobStatus, error) {
	unknown := JobStatus{State: JobUnknown}
	if c.coll.types.current.Load() == nil {
		if err := c.coll.backend.strong(ctx); err != nil || c.coll.types.current.Load() == nil { // a queue without types is empty
			return unknown, err
		}
	}
	encoded, err := c.coll.types.encodeKey(key)
	if err != nil {
		return unknown, notApplied(err)
	}
	x, mode := &jobStatusExchange{key: encoded, wait: wait}, callRead
	if wait {
		mode = callPoll
	}
	if err := c.coll.backend.perform(ctx, x, mode); err != nil {
		return unknown, err
	}
	return x.status.public(keyAsJSON(c.coll.types.current.Load().row.Key)), nil
}

// jobStatus implements jobCore.
func (t txnJobs) jobStatus(context.Context, any, bool) (JobStatus, error) {
	return JobStatus{State: JobUnknown}, t.coll.reject(errors.New("the status of a job cannot be read within a transaction"))
}

// CompletedJobs returns a page of the completed jobs that the queue keeps, starting with the job whose result expires last. cursor
// is empty or the Cursor of the previous page, and limit is as in [PageQuery].
func (q *PriorityQueueClient[P, K, V]) CompletedJobs(ctx context.Context, cursor string, limit int) (Page[JobStatus], error) {
	return q.core.completedJobs(ctx, cursor, limit)
}

// completedJobs implements clientCore.
func (cl *client) completedJobs(ctx context.Context, cursor string, limit int) (page Page[JobStatus], err error) {
	request, err := cl.encodePageRequest(&pageRequest{JobQuery: JobQuery{Cursor: cursor, Limit: limit}})
	if err != nil {
		return page, notApplied(err)
	}
	x := &completedExchange{cursor: request.token, limit: request.limit, stale: isStale(ctx)}
	if err := cl.perform(ctx, x, modeOf(x.stale)); err != nil {
		return page, ignoreEarlierMember(err)
	}
	toJSON := keyAsJSON(x.keyType)
	for i := range x.jobs {
		page.Items = append(page.Items, x.jobs[i].public(toJSON))
	}
	page.More, page.Cursor, page.Version = x.more, base64.RawURLEncoding.EncodeToString([]byte(x.next)), x.version
	return page, nil
}

// public converts the status. keyJSON is the result of keyAsJSON.
func (s *encodedStatus) public(keyJSON func(string) JSON) JobStatus {
	out := JobStatus{
		Key: keyJSON(s.Key), State: s.state, Attempts: int(min(s.Attempts, math.MaxInt)), LastError: s.LastError,
		Until: timeOrZero(s.until), FinishedAt: timeOrZero(s.At),
	}
	if s.Result != "" {
		out.Result = json.RawMessage(s.Result)
	}
	return out
}
