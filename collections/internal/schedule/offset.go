package schedule

import (
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Members with different time zone databases compute different instants for one cron tick. The stored instant therefore includes
// the UTC offset that its proposer used, from which the other members derive the civil time. Cron ticks are whole seconds, so the
// offset is stored in the nanoseconds. A release that does not decode the offset computes the same next tick as without it.

// offsetBias is added to an offset in seconds, so that the stored number is positive.
const offsetBias = 100_000

// EncodeTick returns the instant that a stored schedule records for a tick, in Unix nanoseconds.
func EncodeTick(s Schedule, tick time.Time) int64 {
	c, ok := s.(*cronSchedule)
	if !ok || c.location == time.UTC {
		return tick.UnixNano()
	}
	return tick.UnixNano() + offsetBias + int64(c.offset(tick)/time.Second)
}

// LastTick returns the latest enqueued tick of a stored schedule in Unix nanoseconds, or zero if there is none.
func LastTick(stored *replica.StoredSchedule) int64 {
	fraction := stored.Last % int64(time.Second)
	if fraction >= 2*offsetBias || stored.Every%time.Millisecond != 0 { // the tick of an interval
		return stored.Last
	}
	return stored.Last - fraction
}

// PendingAfter returns the time after which the ticks of a stored schedule are still to be enqueued, in Unix nanoseconds. The
// time is later than stored.After if this host's rules reach the civil time of the latest tick later than its proposer's rules.
func PendingAfter(s Schedule, stored *replica.StoredSchedule) int64 {
	c, ok := s.(*cronSchedule)
	last := LastTick(stored)
	if !ok || last == stored.Last || stored.After != stored.Last {
		return stored.After
	}
	lag := time.Duration(stored.Last-last-offsetBias)*time.Second - c.offset(time.Unix(0, last))
	if c.civil.Hour&allHours == allHours { // as after a clock change, such an expression also has ticks in a repeated hour
		lag %= time.Hour
		if NextTick(c, last-1) == last {
			lag = 0
		}
	}
	return stored.After + int64(max(lag, 0))
}
