package schedule

import (
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// The offsets of all time zones from UTC are between minOffset and maxOffset. usualClockChange is the size of daylight saving.
const (
	minOffset        = -12 * time.Hour
	maxOffset        = 14 * time.Hour
	usualClockChange = time.Hour
)

// KeepsSkipping reports whether a job that is unfinished since a time has made a schedule skip at least two ticks. One skipped
// tick is only an overrun. The time is in Unix nanoseconds, and zero if there is no such job.
func KeepsSkipping(s Schedule, stored *replica.StoredSchedule, unfinishedSince int64) bool {
	if unfinishedSince == 0 || unfinishedSince >= stored.Last {
		return false
	}
	first := NextTick(s, unfinishedSince+int64(time.Millisecond)) // the time is rounded down, and may precede the job's own tick
	return first != 0 && first < LastTick(stored)
}

// EstimateNext returns when a member that lacks the time zone of a stored schedule should expect its next tick, in Unix
// nanoseconds, or zero if it cannot tell. The estimate uses the offset of the latest tick. Without that, it is the earliest time
// that any zone would give.
func EstimateNext(stored *replica.StoredSchedule) int64 {
	parsed, err := ParseCron(stored.Cron, time.UTC)
	if err != nil {
		return 0
	}
	last := LastTick(stored)
	if stored.After != stored.Last || last == stored.Last {
		return max(NextTick(parsed, stored.After+int64(minOffset))-int64(maxOffset), stored.After)
	}
	offset := (stored.Last - last - offsetBias) * int64(time.Second)
	next := NextTick(parsed, last+offset) - offset
	if parsed.(*cronSchedule).civil.Hour&allHours != allHours { // a clock change may delay the tick
		next += int64(usualClockChange)
	}
	return next
}

// MovedTick returns the first tick after last, if that tick is overdue at start only because the schedule has changed. last is
// what RunPeriodic has recorded: the latest tick or the time of registration.
func MovedTick(s Schedule, last, start time.Time) (tick time.Time, moved bool) {
	isTick := func(t time.Time) bool { return s.Next(t.Add(-time.Nanosecond)).Equal(t) }
	if !LooksLikeTick(last) || isTick(last) {
		return tick, false
	}
	tick = s.Next(last)
	period := s.Next(tick).Sub(tick)
	// Only the tick that is nearest to the recorded one repeats it. Any other is a new run, which an outage may have delayed. After a
	// whole period without a tick, the job is overdue under either expression.
	repeatsLast := tick.After(last) && s.Next(last.Add(-tick.Sub(last)-time.Nanosecond)).Equal(tick)
	return tick, repeatsLast && !tick.After(start) && start.Sub(last) < period
}

// LooksLikeTick reports whether a time could be the tick of a cron expression.
func LooksLikeTick(t time.Time) bool { return t.Truncate(time.Minute).Equal(t) }
