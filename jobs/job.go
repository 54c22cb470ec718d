package jobs

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

// Job is a job that [Queue.Run] passes to a handler. Its methods are safe for concurrent use.
type Job[T any] struct {
	claimed *collections.Job[int, string, T]
}

// Value returns the value with which the job was enqueued.
func (j *Job[T]) Value() T { return j.claimed.Entry().Value }

// Key returns the key of the job. Other jobs may have the same key before or after it, so it is not an idempotency key.
// Use [collections.Step] for writes to collections, and [Job.ID] for external APIs.
func (j *Job[T]) Key() string { return j.claimed.Entry().Key }

// ID returns text that is the same in all attempts of the job, and differs for every other job; see [collections.Job.ID].
func (j *Job[T]) ID(ctx context.Context) (string, error) { return j.claimed.ID(ctx) }

// Attempt returns the number of the current attempt, starting at 1.
func (j *Job[T]) Attempt() int { return j.claimed.Attempt() }

// Enqueued returns when the job was enqueued, on the group's clock.
func (j *Job[T]) Enqueued() time.Time { return j.claimed.Enqueued() }

// LastError describes the latest failed attempt. It is empty if no attempt has failed.
func (j *Job[T]) LastError() string { return j.claimed.LastError() }

// Traceback returns the traceback of the latest failed attempt, if it has one; see [collections.JobInfo].
func (j *Job[T]) Traceback() string { return j.claimed.Traceback() }

// DoneAndEnqueue completes the job and enqueues the next jobs on the same queue, in one atomic write. The handler should
// return its error; see [collections.Job.DoneAndEnqueue].
func (j *Job[T]) DoneAndEnqueue(ctx context.Context, next ...Spec[T]) error {
	return j.claimed.DoneAndEnqueue(ctx, next...)
}

// Permanent marks the error of a handler as permanent: the job becomes a dead letter without further attempts. The result
// wraps err, and is nil if err is nil.
func Permanent(err error) error { return collections.Permanent(err) }

// Snooze returns an error with which a handler postpones its job. The job is ready again after the delay, and the current
// attempt does not count.
func Snooze(delay time.Duration) error { return collections.Snooze(delay) }
