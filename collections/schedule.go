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
// either of two restricted day fields matches.
//
// If a change to daylight saving time skips the time of a tick, the tick occurs after the change. If a change repeats an
// hour, an expression that names the hour has its ticks in the first occurrence only.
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
	s := cronSchedule{*spec}
	if s.spec.Location = location; s.Next(time.Now()).IsZero() {
		return fail(errors.New("no date matches"))
	}
	return &s, nil
}

type cronSchedule struct{ spec cron.SpecSchedule }

// allHours is the bit set of a cron expression that matches every hour.
const allHours = 1<<24 - 1

func (s *cronSchedule) Next(t time.Time) time.Time {
	next := s.spec.Next(t.In(s.spec.Location))
	for !next.IsZero() && s.spec.Hour&allHours != allHours && isRepeatedLocalTime(next) {
		next = s.spec.Next(next)
	}
	return next
}

// isRepeatedLocalTime reports whether the local time of t has already occurred, because the clocks were set back.
func isRepeatedLocalTime(t time.Time) bool {
	start, _ := t.ZoneBounds()
	if start.IsZero() {
		return false
	}
	_, before := start.Add(-time.Second).Zone()
	_, after := t.Zone()
	return t.Sub(start) < time.Duration(before-after)*time.Second
}
