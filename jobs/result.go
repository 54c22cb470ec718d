package jobs

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/mosaik-go/mosaik/collections"
)

// Status is the state of a job, with its attempts, its last error and its result.
type Status = collections.JobStatus

// SetResult sets the value that [Queue.Wait] returns once the job is completed. The queue keeps it as JSON, and only if
// its [Policy] has a ResultTTL. If the value cannot be encoded or is too large, the error is [Permanent], so a handler can
// end with
//
//	return job.SetResult(receipt)
func (j *Job[T]) SetResult(result any) error { return j.claimed.SetResult(result) }

// Status returns the state of the job with a key. The state is [collections.JobUnknown] if the queue has neither such a
// job nor its result.
func (q *Queue[T]) Status(ctx context.Context, key string) (Status, error) {
	return q.client.JobStatus(ctx, key)
}

// Wait waits until the job with a key is completed, and decodes its result into result with encoding/json. It decodes
// nothing if result is nil or the job has no result. The queue's [Policy] must have a ResultTTL.
//
// If the job becomes a dead letter, the error wraps [collections.ErrJobFailed] and has the job's last error. If the queue
// has neither the job nor its result, the error wraps [collections.ErrJobUnknown].
func (q *Queue[T]) Wait(ctx context.Context, key string, result any) error {
	status, err := q.client.Wait(ctx, key)
	if err != nil || result == nil || status.Result == nil {
		return err
	}
	err = json.Unmarshal(status.Result, result)
	if err != nil {
		return fmt.Errorf("jobs: the job %q is completed, but its result cannot be decoded: %w", key, err)
	}
	return nil
}
