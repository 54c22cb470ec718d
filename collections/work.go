package collections

import (
	"context"
	"time"
)

// Work claims one job at a time and calls do for it, until ctx is done or Take fails. It returns the error that stopped
// it. Work does not make the queue managed.
//
// Work renews the job's lease until do returns, even after ctx is done. If the lease cannot be renewed in time, or the
// queue is closed, the context of do is canceled with the cause [ErrLost] before another worker can claim the job. It is
// also canceled with that cause when the entry is replaced or removed.
//
// If do returns nil, Work completes the job. If do returns an error or panics, Work logs that and the job is retried
// with exponential backoff from 1 s to 5 min, or according to the [JobPolicy] of a managed queue; see also [Permanent],
// [Snooze] and [MaxAttempts]. When ctx is done, Work cancels the context of do and waits for it to return; if it then
// returns an error, the job is released immediately and the attempt does not count. If do settles the job itself, its
// error is only logged.
//
// Deprecated: Use Queue.Run of package jobs or [PriorityQueue.RunPool], which run handlers concurrently and drain on
// shutdown.
func (q *PriorityQueue[P, K, V]) Work(ctx context.Context, lease time.Duration, do func(ctx context.Context, job *Job[P, K, V]) error) error {
	for take := q.boundTake(do); ; {
		j, handler, err := take(ctx, lease)
		if err != nil {
			return err
		}
		j.runHandler(ctx, 0, handler).report()
	}
}
