// Package schedule computes the ticks of periodic jobs from intervals and cron expressions, and validates schedules.
package schedule

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/netresearch/go-cron"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

// minInterval is the shortest interval of Every.
const minInterval = 10 * time.Millisecond

// Interval has a tick at each multiple of an interval since the Unix epoch.
type Interval time.Duration

// Next implements Schedule.
func (s Interval) Next(t time.Time) time.Time {
	if s <= 0 {
		return time.Time{}
	}
	return t.Add(time.Duration(s) - time.Duration(t.UnixNano())%time.Duration(s)).UTC()
}

// ParseCron implements the function Cron of package collections.
func ParseCron(expression string, location *time.Location) (Schedule, error) {
	expression = strings.Join(strings.Fields(input.Text(expression)), " ")
	fail := func(err error) (Schedule, error) {
		return nil, fmt.Errorf("collections: cron expression %q: %w", expression, err)
	}
	switch first, _, _ := strings.Cut(expression, " "); {
	case location == nil:
		return fail(errors.New("the location is nil; pass time.UTC or a result of time.LoadLocation"))
	case strings.Contains(first, "TZ="):
		return fail(errors.New("the expression cannot have a time zone; give the time zone separately"))
	case first == "@every":
		return fail(errors.New("@every is not supported; give an interval instead of a cron expression"))
	}
	parser := cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor | cron.DowOrDom)
	parsed, err := parser.Parse(expression)
	if err != nil { // the library's messages name its options and functions
		message, _, _ := strings.Cut(err.Error(), ": strconv.")
		if strings.HasSuffix(message, " to be enabled") {
			message = "the extensions H, L, W and # are not supported"
		}
		return fail(errors.New(message))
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

// Schedule defines ticks; see the type of package collections.
type Schedule interface {
	// Next returns the first tick after t, or the zero time if there is none.
	Next(t time.Time) time.Time
}
