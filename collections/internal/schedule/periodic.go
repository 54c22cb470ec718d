package schedule

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

const (
	maxScheduleName = 256
	// MaxCatchUp is the largest CatchUp.
	MaxCatchUp = 100_000
	// maxTickBurst is the number of ticks by which a schedule may exceed one tick per minInterval.
	maxTickBurst = 1000
	// TickRetryDelay is the delay before a rejected tick is sent again. The leader rejects a tick that is not yet due by
	// its own clock.
	TickRetryDelay = 5 * time.Millisecond
)

// Resolve validates p, and fills in its defaults.
func (p Periodic) Resolve() (Periodic, error) {
	p.Name, p.CatchUp = input.Text(p.Name), cmp.Or(p.CatchUp, 1)
	interval, isInterval := p.Schedule.(Interval)
	var err error
	switch {
	case p.Name == "" || len(p.Name) > maxScheduleName:
		err = fmt.Errorf("Periodic.Name must have 1 to %d bytes", maxScheduleName)
	case p.Schedule == nil:
		err = errors.New("Periodic.Schedule is nil")
	case dependsOnHost(p.Schedule):
		err = errors.New("the schedule uses time.Local, so processes in different time zones would enqueue different ticks; pass time.UTC or a named location to Cron")
	case isInterval && time.Duration(interval) < minInterval:
		err = fmt.Errorf("the interval %v is shorter than %v", time.Duration(interval), minInterval)
	case p.CatchUp < 0 || p.CatchUp > MaxCatchUp:
		err = fmt.Errorf("Periodic.CatchUp %d is not between 1 and %d", p.CatchUp, MaxCatchUp)
	}
	return p, fault.NotApplied(err)
}

// DueTicks returns the latest ticks in the interval (last, now], at most limit of them, and whether it left out earlier
// ones. It searches backwards from now in growing windows, so a long outage does not make it enumerate every tick.
func DueTicks(s Schedule, last, now time.Time, limit int) (ticks []time.Time, skipped bool, err error) {
	for window := time.Second; ; window *= 2 {
		from, complete := now.Add(-window), window >= now.Sub(last) || window > math.MaxInt64/4
		if complete {
			from = last
		}
		ticks = ticks[:0]
		allowed := int64(now.Sub(from)/minInterval) + maxTickBurst
		for tick := s.Next(from); tick.After(from) && !tick.After(now); from, tick = tick, s.Next(tick) {
			allowed--
			if allowed < 0 {
				return nil, false, fault.NotApplied(fmt.Errorf("the schedule has more than one tick per %v", minInterval))
			}
			ticks = append(ticks, tick)
			if len(ticks) > limit+1 {
				ticks = ticks[1:]
			}
		}
		if complete || len(ticks) > limit {
			return ticks[max(len(ticks)-limit, 0):], len(ticks) > limit, nil
		}
	}
}

// Periodic mirrors the type of package collections, which documents the fields.
type Periodic struct {
	Name     string
	Schedule Schedule
	CatchUp  int
}

// Resolve validates and normalizes the specification, and fills in its defaults.
func (s Spec) Resolve() (Spec, error) {
	s.Name, s.Cron, s.TimeZone = input.Text(s.Name), strings.Join(strings.Fields(input.Text(s.Cron)), " "), input.Text(s.TimeZone)
	s.CatchUp = cmp.Or(s.CatchUp, 1)
	isInvalid := func(r rune) bool { return r == '/' || r == utf8.RuneError || !unicode.IsPrint(r) }
	switch {
	case s.Name == "" || len(s.Name) > maxScheduleName:
		return s, fmt.Errorf("the name of a schedule must have 1 to %d bytes", maxScheduleName)
	case s.Name == "." || s.Name == ".." || strings.ContainsFunc(s.Name, isInvalid):
		return s, fmt.Errorf("the name %q cannot be a segment of a URL path; use printable text without a slash", s.Name)
	case (s.Cron == "") == (s.Every == 0):
		return s, errors.New("a schedule needs either a cron expression or an interval")
	case s.Cron == "" && s.TimeZone != "":
		return s, errors.New("a schedule with an interval has no time zone")
	case s.CatchUp < 0 || s.CatchUp > MaxCatchUp:
		return s, fmt.Errorf("the catch-up limit %d is not between 1 and %d", s.CatchUp, MaxCatchUp)
	case s.Cron != "" && (s.TimeZone == "" || strings.EqualFold(s.TimeZone, "UTC")):
		s.TimeZone = "UTC"
	}
	_, err := Of(s.Timing())
	return s, err
}

// Timing returns the stored form of the ticks.
func (s Spec) Timing() replica.Timing {
	return replica.Timing{Cron: s.Cron, TimeZone: s.TimeZone, Every: s.Every}
}

// Of returns the ticks of a stored schedule.
func Of(t replica.Timing) (Schedule, error) {
	if t.Cron == "" {
		if t.Every < minInterval {
			return nil, fmt.Errorf("the interval %v is shorter than %v", t.Every, minInterval)
		}
		return Interval(t.Every), nil
	}
	location, err := time.LoadLocation(t.TimeZone)
	if err != nil || location == time.Local || t.TimeZone == "localtime" { // these two depend on the host
		return nil, fmt.Errorf("unknown time zone %.80q: use a case-sensitive IANA name such as Europe/Berlin, on a host with a time zone database", t.TimeZone)
	}
	return ParseCron(t.Cron, location)
}

// NextTick returns the first tick after a time, or zero if there is none. Both are in Unix nanoseconds.
func NextTick(s Schedule, after int64) int64 {
	next := s.Next(time.Unix(0, after).UTC())
	if next.IsZero() || !time.Unix(0, next.UnixNano()).Equal(next) {
		return 0
	}
	return next.UnixNano()
}

// Spec mirrors the type of package collections, which documents the fields.
type Spec struct {
	Name           string
	Cron, TimeZone string
	Every          time.Duration
	CatchUp        int
}
