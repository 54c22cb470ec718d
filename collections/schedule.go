package collections

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/schedule"
)

// Schedule defines the ticks of a periodic job; see [Every] and [Cron].
type Schedule interface {
	// Next returns the first tick after t, or the zero time if there is none. The ticks must not depend on t or on the
	// host, so that all nodes agree on them. On average, they must be at least 10 ms apart.
	Next(t time.Time) time.Time
}

// Periodic configures [PriorityQueue.RunPeriodic].
type Periodic struct {
	// Name identifies the schedule within the queue, which stores the latest tick under it. It is required, and may have
	// up to 256 bytes. A queue remembers the 4,096 names with the most recent ticks, and RunPeriodic
	// logs a warning if its name is displaced.
	Name string
	// Schedule defines the ticks. It is required.
	Schedule Schedule
	// CatchUp limits how many overdue ticks are enqueued after a time in which no node could enqueue them. The latest
	// ones are enqueued, oldest first, and the others are skipped with a warning. The default is 1, and the maximum is
	// 100,000.
	CatchUp int
}

// Every returns a schedule whose ticks are the multiples of an interval since the Unix epoch, so all nodes agree on them
// whenever they start. [PriorityQueue.RunPeriodic] rejects an interval of less than 10 ms.
func Every(interval time.Duration) Schedule { return schedule.Interval(interval) }

// Cron parses a cron expression whose times are in the given location. The expression has five fields (minute, hour,
// day of month, month, day of week), or is a descriptor such as @hourly or @daily. As in crontab(5), a day matches if
// either of two restricted day fields matches. If a day field starts with *, as */2 does, both fields must match.
//
// If a clock change skips the time of a tick, the tick is delayed by the size of the change: 02:30 becomes 03:30, and
// coincides with any tick at that time. If a change repeats an hour, an expression that names the hour has its ticks in
// the first occurrence only.
//
// All processes must use the same time zone and rules, because they would otherwise enqueue the ticks of each zone.
// [PriorityQueue.RunPeriodic] therefore fails if the location is [time.Local].
func Cron(expression string, location *time.Location) (Schedule, error) {
	return schedule.ParseCron(expression, location)
}

// RunPeriodic enqueues a job at each tick of a schedule until ctx is done, and then returns nil.
// Prefer [PriorityQueue.SetSchedule] unless your program must compute the job for each tick.
//
// Run it with the same configuration in any number of processes. The queue records each tick in the same atomic write
// as its job, so each tick is enqueued once, as long as one of the processes can reach the queue. A tick is identified
// by its time: if hosts have different time zone rules, a [Cron] tick can be enqueued once at each of their times. Ticks
// are measured on the group's clock, and the first is the one after the name was first used.
//
// If the schedule has changed, RunPeriodic skips an overdue tick that follows the latest one by less than half a period, unless a
// whole period has passed. Moving a nightly job from 03:00 to 03:10 at 03:20 thus does not run it again.
//
// build returns the job for a tick. Several processes may call it for the same tick, so it must have no side effects.
// Include the tick in the key to run every tick, or use a fixed key with Unique to skip ticks while the previous job is
// unfinished.
//
// RunPeriodic waits while the queue is offline, full or over its quota, and while a unique job whose key is not a string has a
// dead letter. It returns an error if the configuration is invalid, if a job cannot be encoded, or if the handle is closed.
func (q *PriorityQueue[P, K, V]) RunPeriodic(ctx context.Context, periodic Periodic, build func(tick time.Time) JobSpec[P, K, V]) error {
	if build == nil {
		return fault.NotApplied(errors.New("the function that builds the job is nil"))
	}
	return q.jobs.RunPeriodic(ctx, schedule.Periodic{Name: periodic.Name, Schedule: periodic.Schedule, CatchUp: periodic.CatchUp}, func(tick time.Time) []jobqueue.Request {
		return jobRequests([]JobSpec[P, K, V]{build(tick)})
	})
}

// ScheduleSpec describes the ticks of a schedule that a queue stores; see [PriorityQueue.SetSchedule]. It has either Cron or
// Every.
type ScheduleSpec struct {
	// Name identifies the schedule within the queue. It has 1 to 256 bytes of printable text without a slash.
	Name string
	// Cron is an expression for [Cron], and TimeZone is the IANA name of its location, such as "Europe/Berlin". The default is
	// UTC. The members of the queue need that location; a program on a host without a time zone database imports time/tzdata.
	Cron, TimeZone string
	// Every is an interval for [Every]. The minimum is 10 ms.
	Every time.Duration
	// CatchUp is as in [Periodic]. It applies once the queue has no room, or a tick is 10 s late.
	CatchUp int
}

// ScheduleInfo describes a stored schedule. Times are on the group's clock.
type ScheduleInfo struct {
	ScheduleSpec
	// Job is the template of the schedule's jobs.
	Job    JobSpec[JSON, JSON, JSON]
	Paused bool
	// Last is the latest tick that the queue has recorded, even if it created no job, or zero. Next is the tick after it. Next is
	// in the past while the queue has no room for the job, and zero if the schedule is paused or has an Error.
	Last, Next time.Time
	// Error is why the member that was asked cannot compute the ticks, such as an unknown time zone. It is usually empty.
	Error string
	// LastJob is when a tick last created a job, or zero if none has. It can also be zero for a unique template whose latest job
	// was completed before the member restarted or joined.
	LastJob time.Time
	// SkipReason explains why the latest tick of a unique template created no job. It is empty if the tick created one. The text
	// is meant for people, and may change.
	SkipReason string
}

// Validate returns the error with which SetSchedule would reject the specification, or nil.
func (s ScheduleSpec) Validate() error {
	_, err := schedule.Spec(s).Resolve()
	return err
}

// SetSchedule stores a schedule in the queue, or replaces the schedule with the same name. The queue's members enqueue a job
// from the template exactly once for each tick, so no other process has to keep running. The first tick is the one after this
// call. Repeating the call is harmless: a schedule stays paused if it is, and loses no tick unless its timing changes.
//
// The key of each job is the template's key, "@" and the tick in RFC 3339 format, such as "report@2026-01-31T03:00:00Z". An
// empty key stands for the schedule's name. A unique template keeps its key instead, so it skips the ticks at which the previous
// job is unfinished. Keys that are not strings need a unique template.
//
// If another job has the key of a tick, "@" and the schedule's name are appended. Before a unique job with a string key replaces
// a dead letter, the dead letter's value and priority are copied to a dead letter whose key ends with "@" and the time of the failure.
//
// A template has up to 256 KiB, and a queue stores up to 1,000 schedules with 4 MiB in total.
func (q *PriorityQueue[P, K, V]) SetSchedule(ctx context.Context, spec ScheduleSpec, template JobSpec[P, K, V]) error {
	return q.jobs.SetSchedule(ctx, schedule.Spec(spec), jobRequests([]JobSpec[P, K, V]{template})[0])
}

// Schedules returns the stored schedules in the order of their names, from a linearizable read.
func (q *PriorityQueue[P, K, V]) Schedules(ctx context.Context) ([]ScheduleInfo, error) {
	return scheduleInfos(q.jobs.Schedules(ctx))
}

// scheduleInfos converts the result of jobqueue.Queue.Schedules.
func scheduleInfos(x *exchange.ReadSchedules, err error) ([]ScheduleInfo, error) {
	if x == nil || len(x.Schedules) == 0 {
		return nil, err
	}
	key, priority := coding.KeyAsJSON(x.Schema.Key), coding.KeyAsJSON(x.Schema.Priority)
	infos := make([]ScheduleInfo, len(x.Schedules))
	for i, s := range x.Schedules {
		infos[i] = ScheduleInfo{
			ScheduleSpec: ScheduleSpec{s.Name, s.Cron, s.TimeZone, s.Every, s.CatchUp},
			Job:          JobSpec[JSON, JSON, JSON]{JSON(priority(s.Priority)), JSON(key(s.Key)), JSON(coding.ValueAsJSON(x.Schema.Type(s.Type), s.Value)), s.Delay, s.Unique, s.UniqueFor},
			Paused:       s.Paused, Last: engine.TimeOrZero(s.Last), Next: engine.TimeOrZero(s.Next), Error: s.Problem,
			LastJob: engine.TimeOrZero(s.LastJob), SkipReason: s.SkipReason,
		}
	}
	return infos, nil
}

// SetSchedulePaused pauses or resumes a stored schedule, and reports whether it exists. The ticks during a pause are skipped.
func (q *PriorityQueue[P, K, V]) SetSchedulePaused(ctx context.Context, name string, paused bool) (found bool, err error) {
	return q.jobs.ChangeSchedule(ctx, replica.PauseScheduleOp(name, paused))
}

// DeleteSchedule removes a stored schedule, and reports whether it existed. The jobs that it has enqueued stay in the queue.
func (q *PriorityQueue[P, K, V]) DeleteSchedule(ctx context.Context, name string) (found bool, err error) {
	return q.jobs.ChangeSchedule(ctx, replica.Op{Act: replica.DeleteSchedule, Key: replica.Text(name)})
}
