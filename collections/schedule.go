package collections

import (
	"errors"
	"fmt"
	"strings"
	"time"

	cron "github.com/netresearch/go-cron"

	"github.com/mosaik-go/mosaik/internal/input"
)

// Schedule defines the ticks of a periodic job; see [Every] and [Cron].
type Schedule interface {
	// Next returns the first tick after t, or the zero time if there is none. The ticks must not depend on t or on the
	// host, so that all nodes agree on them. On average, they must be at least 10 ms apart.
	Next(t time.Time) time.Time
}

// minInterval is the shortest interval of [Every].
const minInterval = 10 * time.Millisecond

// Every returns a schedule whose ticks are the multiples of an interval since the Unix epoch, so all nodes agree on them
// whenever they start. [PriorityQueue.RunPeriodic] rejects an interval of less than 10 ms.
func Every(interval time.Duration) Schedule { return intervalSchedule(interval) }

type intervalSchedule time.Duration

func (s intervalSchedule) Next(t time.Time) time.Time {
	if s <= 0 {
		return time.Time{}
	}
	return t.Add(time.Duration(s) - time.Duration(t.UnixNano())%time.Duration(s)).UTC()
}

// Cron parses a cron expression whose times are in the given location. The expression has five fields (minute, hour,
// day of month, month, day of week), or is a descriptor such as @hourly or @daily. As in crontab(5), a day matches if
// either of two restricted day fields matches. If a day field starts with *, as */2 does, both fields must match.
//
// If a clock change skips the time of a tick, the tick is delayed by the size of the change: 02:30 becomes 03:30, and
// coincides with any tick at that time. If a change repeats an hour, an expression that names the hour has its ticks in
// the first occurrence only.
//
// All processes must use the same time zone, because they would otherwise enqueue the ticks of each zone.
// [PriorityQueue.RunPeriodic] therefore logs a warning if the location is [time.Local].
func Cron(expression string, location *time.Location) (Schedule, error) {
	expression = strings.Join(strings.Fields(input.Text(expression)), " ")
	fail := func(err error) (Schedule, error) {
		return nil, fmt.Errorf("collections: cron expression %q: %w", expression, err)
	}
	switch first, _, _ := strings.Cut(expression, " "); {
	case location == nil:
		return fail(errors.New("the location is nil; pass time.UTC or a result of time.LoadLocation"))
	case strings.Contains(first, "TZ="):
		return fail(errors.New("pass the time zone as the location"))
	case first == "@every":
		return fail(errors.New("use Every for an interval"))
	}
	parser := cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor | cron.DowOrDom)
	parsed, err := parser.Parse(expression)
	if err != nil {
		return fail(err)
	}
	spec, ok := parsed.(*cron.SpecSchedule)
	if !ok {
		return fail(errors.New("the descriptor has no ticks"))
	}
	s := &cronSchedule{civil: *spec, location: location}
	s.civil.Location, s.civil.MaxSearchYears = time.UTC, maxYearsBetweenTicks
	if fields := strings.Fields(expression); len(fields) == 5 && (fields[2][0] == '*' || fields[4][0] == '*') {
		s.civil.DowOrDom = false // the parser treats */2 as restricted
	}
	if s.Next(time.Now()).IsZero() {
		return fail(errors.New("no date matches"))
	}
	return s, nil
}

// cronSchedule computes its ticks as civil times, and converts them to its location itself. The cron library would skip
// and add ticks around clock changes.
type cronSchedule struct {
	// civil runs in UTC, whose times stand for the wall clock times of location.
	civil    cron.SpecSchedule
	location *time.Location
}

const (
	// allHours is the bit set of a cron expression that matches every hour.
	allHours = 1<<24 - 1
	// maxYearsBetweenTicks is the longest time until 29 February falls on the same day of the week again.
	maxYearsBetweenTicks = 40
	// maxClockChange is the largest change of a time zone's offset, which occurs when it crosses the date line.
	maxClockChange = 24 * time.Hour
)

// Next searches the periods in which the location has a constant offset. A period also owns the times that the change
// at its end skips, so its ticks can follow the first ticks of the next period.
func (s *cronSchedule) Next(t time.Time) (next time.Time) {
	for start := t.Add(-maxClockChange); next.IsZero() || start.Before(next); {
		offset, end := s.offset(start), s.periodEnd(start)
		after := start.Add(-time.Nanosecond)
		if repeated := s.offset(after) - offset; repeated > 0 && s.civil.Hour&allHours != allHours {
			after = after.Add(repeated)
		}
		if t.After(after) {
			after = t
		}
		civil := s.civil.Next(after.UTC().Add(offset))
		if civil.IsZero() {
			break
		}
		tick := civil.Add(-offset).In(s.location)
		inPeriod := end.IsZero() || tick.Before(end.Add(max(s.offset(end)-offset, 0)))
		if inPeriod && (next.IsZero() || tick.Before(next)) {
			next = tick
		}
		if end.IsZero() {
			break
		}
		start = end
	}
	return next
}

// offset returns the offset of the location from UTC at t.
func (s *cronSchedule) offset(t time.Time) time.Duration {
	_, seconds := t.In(s.location).Zone()
	return time.Duration(seconds) * time.Second
}

// periodEnd returns a time after t until which the offset stays constant, or the zero time if it never changes again.
func (s *cronSchedule) periodEnd(t time.Time) time.Time {
	_, end := t.In(s.location).ZoneBounds()
	if !end.IsZero() && !end.After(t) { // ZoneBounds can end a leap year one day early
		return end.Add(24 * time.Hour)
	}
	return end
}

// dependsOnHost reports whether the ticks of a schedule depend on the host's time zone.
func dependsOnHost(s Schedule) bool {
	c, ok := s.(*cronSchedule)
	return ok && c.location == time.Local
}
