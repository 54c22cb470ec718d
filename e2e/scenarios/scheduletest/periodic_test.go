package scheduletest

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
)

func TestChangedExpression(t *testing.T) {
	type process struct{ tick, from, to string } // the minute and hour of a daily expression, and when the process runs
	for name, test := range map[string]struct {
		processes []process
		want      string
	}{
		"moved to the past":     {[]process{{"0 3", "2h59m", "3h20m"}, {"10 3", "3h20m", "3h21m"}}, "1 03:00"},
		"moved to the future":   {[]process{{"0 3", "2h59m", "3h5m"}, {"10 3", "3h5m", "3h11m"}}, "1 03:00, 1 03:10"},
		"restart after a move":  {[]process{{"0 3", "2h59m", "3h20m"}, {"10 3", "3h20m", "3h21m"}, {"10 3", "27h5m", "27h11m"}}, "1 03:00, 2 03:10"},
		"moved during outage":   {[]process{{"0 3", "2h59m", "3h1m"}, {"10 3", "27h20m", "27h21m"}}, "1 03:00, 2 03:10"},
		"outage after a move":   {[]process{{"0 3", "2h59m", "3h1m"}, {"0 1", "25h30m", "25h31m"}}, "1 03:00, 2 01:00"},
		"outage at first tick":  {[]process{{"0 3", "2h59m", "2h59m30s"}, {"0 3", "3h20m", "3h21m"}}, "1 03:00"},
		"other time zone rules": {[]process{{"0 4", "3h59m", "4h1m"}, {"0 3", "27h20m", "27h21m"}}, "1 04:00, 2 03:00"},
	} {
		t.Run(name, func(t *testing.T) {
			if strings.Contains(test.want, ", 2 ") {
				tier.Need(t, tier.CI, "it simulates a day")
			}
			run(t, "2h58m", 1, func(c *cluster) {
				for _, p := range test.processes {
					until(p.from)
					ctx, cancel := context.WithTimeout(c.Context(), must(time.ParseDuration(p.to))-must(time.ParseDuration(p.from)))
					periodic := collections.Periodic{Name: "report", Schedule: must(collections.Cron(p.tick+" * * *", time.FixedZone("Zone", 0)))}
					check(c.queues[0].Client().RunPeriodic(ctx, periodic, func(tick time.Time) jobs.Spec[string] {
						return jobs.New("v", jobs.Key(tick.Format("2 15:04")))
					}))
					cancel()
				}
				if got := strings.Join(slices.Sorted(maps.Keys(c.keys(0))), ", "); got != test.want {
					c.Errorf("got the ticks %q, want %q", got, test.want)
				}
			})
		})
	}
}
