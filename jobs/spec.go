package jobs

import (
	"crypto/rand"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

// Spec describes a job to enqueue. [New] returns one.
type Spec[T any] = collections.JobSpec[int, string, T]

// New describes a job for [Queue.EnqueueAll] or [Job.DoneAndEnqueue]. Its key is random unless an option sets a key that
// is not empty.
func New[T any](value T, opts ...EnqueueOption) Spec[T] { return withKey(specOf(value, opts)) }

// withKey gives a random key to a job that has none.
func withKey[T any](job Spec[T]) Spec[T] {
	if job.Key == "" {
		job.Key = rand.Text()
	}
	return job
}

func specOf[T any](value T, opts []EnqueueOption) Spec[T] {
	var o enqueueOptions
	for _, opt := range opts {
		opt(&o)
	}
	return Spec[T]{Priority: o.priority, Key: o.key, Value: value, Delay: o.delay, Unique: o.unique, UniqueFor: o.uniqueFor}
}

// EnqueueOption sets a property of a job. If several options set the key, the last one applies.
type EnqueueOption func(*enqueueOptions)

type enqueueOptions struct {
	key              string
	priority         int
	unique           bool
	delay, uniqueFor time.Duration
}

// Key sets the key of the job. The job replaces an existing job with this key, and cancels its handler if it is running.
// It repeats each [collections.Step] of the replaced job; [UniqueFor] avoids that.
func Key(key string) EnqueueOption { return func(o *enqueueOptions) { o.key = key } }

// Unique sets the key of the job, and skips the job if one with this key is ready, delayed or running. If a dead letter
// has the key, the call fails with [collections.ErrDeadLetter].
func Unique(key string) EnqueueOption { return UniqueFor(key, 0) }

// UniqueFor is like [Unique], and also skips the job if one with this key and option was completed less than d ago.
func UniqueFor(key string, d time.Duration) EnqueueOption {
	return func(o *enqueueOptions) { o.key, o.unique, o.uniqueFor = key, true, d }
}

// Priority sets the priority of the job. Higher priorities run first, and equal ones in FIFO order. The default is 0.
func Priority(priority int) EnqueueOption { return func(o *enqueueOptions) { o.priority = priority } }

// Delay makes the job ready after d, on the group's clock. By default, it is ready immediately.
func Delay(d time.Duration) EnqueueOption { return func(o *enqueueOptions) { o.delay = d } }
