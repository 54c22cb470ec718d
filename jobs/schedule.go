package jobs

import (
	"context"

	"github.com/mosaik-go/mosaik/collections"
)

// Schedule has the name of a schedule, and its cron expression or interval.
type Schedule = collections.ScheduleSpec

// SetSchedule stores a schedule in the queue, or replaces the schedule with the same name. The queue's members then enqueue
// a job with this value and these options exactly once for each tick. Every process may call it at startup.
//
// The key of each job ends with its tick. With [Unique], the key is fixed instead, and a tick is skipped while the
// previous job is unfinished. See [collections.PriorityQueue.SetSchedule] for the limits and errors.
func (q *Queue[T]) SetSchedule(ctx context.Context, schedule Schedule, value T, opts ...EnqueueOption) error {
	return q.client.SetSchedule(ctx, schedule, specOf(value, opts))
}

// DeleteSchedule removes a schedule, and reports whether it existed. The jobs that it has enqueued stay in the queue.
func (q *Queue[T]) DeleteSchedule(ctx context.Context, name string) (bool, error) {
	return q.client.DeleteSchedule(ctx, name)
}
