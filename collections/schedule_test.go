package collections_test

import (
	"archive/zip"
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// wallClock is what a clock and a calendar show.
type wallClock struct {
	minute, hour, day int
	weekday           time.Weekday
}

// cronModels states for each expression which wall clock times it matches.
var cronModels = map[string]func(c wallClock) bool{
	"@daily":          func(c wallClock) bool { return c.minute == 0 && c.hour == 0 },
	"45 23 * * *":     func(c wallClock) bool { return c.minute == 45 && c.hour == 23 },
	"30 1,2 * * *":    func(c wallClock) bool { return c.minute == 30 && (c.hour == 1 || c.hour == 2) },
	"*/25 0-3 * * *":  func(c wallClock) bool { return c.minute%25 == 0 && c.hour <= 3 },
	"10 * * * *":      func(c wallClock) bool { return c.minute == 10 },
	"20 * * * SAT":    func(c wallClock) bool { return c.minute == 20 && c.weekday == time.Saturday },
	"0 9 * * FRI":     func(c wallClock) bool { return c.minute == 0 && c.hour == 9 && c.weekday == time.Friday },
	"0 9 * * SAT":     func(c wallClock) bool { return c.minute == 0 && c.hour == 9 && c.weekday == time.Saturday },
	"0 9 * * SUN-THU": func(c wallClock) bool { return c.minute == 0 && c.hour == 9 && c.weekday <= time.Thursday },
	"15 2 30 * SUN": func(c wallClock) bool {
		return c.minute == 15 && c.hour == 2 && (c.day == 30 || c.weekday == time.Sunday)
	},
	"0 0 1-7 * */7": func(c wallClock) bool { return c.minute == 0 && c.hour == 0 && c.day <= 7 && c.weekday == time.Sunday },
	"0 0 */2 * SUN": func(c wallClock) bool {
		return c.minute == 0 && c.hour == 0 && c.day%2 == 1 && c.weekday == time.Sunday
	},
}

// clockMinute is a wall clock time and the instant at which its tick is due.
type clockMinute struct {
	wallClock
	due      time.Time
	repeated bool
}

// watchClock reads the wall clock in each minute of [from, to). It returns the times that it sees or that are skipped.
func watchClock(location *time.Location, from, to time.Time) (out []clockMinute) {
	read := func(t time.Time) time.Time {
		_, offset := t.In(location).Zone()
		return t.UTC().Add(time.Duration(offset) * time.Second)
	}
	add := func(c, due time.Time, repeated bool) {
		out = append(out, clockMinute{wallClock{c.Minute(), c.Hour(), c.Day(), c.Weekday()}, due, repeated})
	}
	unseen := read(from)
	for now := from; now.Before(to); now = now.Add(time.Minute) {
		shown := read(now)
		if shown.Before(unseen) {
			add(shown, now, true)
			continue
		}
		for due := now; unseen.Before(shown); unseen, due = unseen.Add(time.Minute), due.Add(time.Minute) {
			add(unseen, due, false)
		}
		add(shown, now, false)
		unseen = shown.Add(time.Minute)
	}
	return out
}

// checkCronAround compares all schedules with their models in the days around a time.
func checkCronAround(t *testing.T, location *time.Location, at time.Time) {
	t.Helper()
	from, to := at.Add(-48*time.Hour), at.Add(48*time.Hour)
	minutes := watchClock(location, from, to)
	for expression, matches := range cronModels {
		everyHour := strings.Contains(expression, "0 * * * ")
		var want, got []time.Time
		for _, m := range minutes {
			if matches(m.wallClock) && (everyHour || !m.repeated) {
				want = append(want, m.due.In(location))
			}
		}
		slices.SortFunc(want, time.Time.Compare)
		want = slices.CompactFunc(want, time.Time.Equal)
		schedule, err := collections.Cron(expression, location)
		checkNoError(t, err)
		for tick := schedule.Next(from.Add(-time.Second)); tick.Before(to) && len(got) <= len(want); tick = schedule.Next(tick) {
			got = append(got, tick)
		}
		if !slices.EqualFunc(got, want, time.Time.Equal) {
			t.Fatalf("%q in %v:\n got %v\nwant %v", expression, location, got, want)
		}
		for i := 1; i < len(want); i++ { // the next tick does not depend on where the search starts
			for _, start := range []time.Time{want[i].Add(-time.Nanosecond), want[i-1].Add(want[i].Sub(want[i-1]) / 2)} {
				if next := schedule.Next(start); !next.Equal(want[i]) {
					t.Fatalf("%q in %v: the tick after %v is %v, want %v", expression, location, start, next, want[i])
				}
			}
		}
	}
}

// checkCronInYears calls checkCronAround for each clock change from the start of first to the end of last.
func checkCronInYears(t *testing.T, zone string, first, last int) {
	t.Helper()
	location, err := time.LoadLocation(zone)
	checkNoError(t, err)
	for day := time.Date(first, 1, 1, 0, 0, 0, 0, time.UTC); day.Year() <= last; day = day.Add(24 * time.Hour) {
		_, before := day.In(location).Zone()
		if _, after := day.Add(24 * time.Hour).In(location).Zone(); before != after {
			checkCronAround(t, location, day.Add(12*time.Hour))
		}
	}
	checkCronAround(t, location, time.Date(2040, 12, 31, 0, 0, 0, 0, time.UTC)) // the end of a leap year
}

// These zones change their clocks at midnight, by 30 minutes, by two hours, or by a whole day.
func TestCronAroundClockChanges(t *testing.T) {
	t.Parallel()
	for _, zone := range []string{"UTC", "Europe/Berlin", "America/New_York", "Africa/Cairo", "America/Santiago", "America/Nuuk", "Australia/Lord_Howe", "Antarctica/Troll"} {
		checkCronInYears(t, zone, 2027, 2027)
	}
	checkCronInYears(t, "Pacific/Apia", 2011, 2011)
}

func TestCronInAllZones(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	goroot := strings.TrimSpace(proctest.MustRun(t, exec.Command(tier.Tool(t, "go"), "env", "GOROOT")))
	database, err := zip.OpenReader(filepath.Join(goroot, "lib", "time", "zoneinfo.zip"))
	checkNoError(t, err)
	defer database.Close()
	if len(database.File) < 300 {
		t.Fatalf("the database has only %d zones", len(database.File))
	}
	for _, zone := range database.File {
		checkCronInYears(t, zone.Name, tier.Pick(2027, 2027, 1980), tier.Pick(2027, 2027, 2045))
	}
}

// A schedule does not end because its next tick is many years away.
func TestCronWithRareTicks(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]int{"0 0 29 2 *": 2104, "0 0 29 2 */7": 2128} {
		schedule, err := collections.Cron(expression, time.UTC)
		checkNoError(t, err)
		if got := schedule.Next(time.Date(2096, 3, 1, 0, 0, 0, 0, time.UTC)); got.Year() != want {
			t.Errorf("%q: got %v, want the year %d", expression, got, want)
		}
	}
}

func TestCronInLocalTimeFails(t *testing.T) {
	t.Parallel()
	withSim(t, 0, func(t *testing.T, net *testnet.Sim) {
		q := openJobs(t, net.Add())
		for _, location := range []*time.Location{time.UTC, time.Local} {
			schedule, err := collections.Cron("@daily", location)
			checkNoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			err = q.RunPeriodic(ctx, collections.Periodic{Name: "report", Schedule: schedule}, func(time.Time) intSpec { return intSpec{} })
			cancel()
			if rejected := err != nil && strings.Contains(err.Error(), "time.Local"); rejected != (location == time.Local) {
				t.Errorf("in %v, got %v", location, err)
			}
		}
	})
}
