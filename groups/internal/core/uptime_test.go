package core

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// uptimeAt returns the record of a sole member whose monotonic clock reads now.
func uptimeAt(now time.Duration, periods ...period) *uptime {
	c := newCluster()
	c.formGroup("a")
	u := c.node("a").eng.uptime
	u.clocks.Monotonic, u.periods = now, periods
	return u
}

func TestStanding(t *testing.T) {
	const now, wall = 10 * time.Hour, clock.Time(1000 * time.Hour)
	const recoveredAt = 5 * time.Hour
	for name, c := range map[string]struct {
		periods []period
		undated bool
		want    wire.Standing
	}{
		"never failed":               {periods: []period{{0, now}}, want: wire.Standing{KeptQuorum: true}},
		"failed later":               {periods: []period{{recoveredAt - time.Minute, recoveredAt + time.Minute}, {now - time.Minute, now}}, want: wire.Standing{KeptQuorum: true}},
		"just returned":              {periods: []period{{0, recoveredAt - time.Minute}, {now - time.Minute, now}}},
		"noticed its failure late":   {periods: []period{{0, recoveredAt + time.Second}, {now - time.Minute, now}}},
		"returned long ago":          {periods: []period{{6 * time.Hour, 6*time.Hour + 40*time.Minute}, {now - 30*time.Minute, now}}},
		"the recovery has no date":   {periods: []period{{0, now - time.Hour}, {now - time.Minute, now}}, undated: true},
		"no date, but a long uptime": {periods: []period{{0, now}}, undated: true},
	} {
		u := uptimeAt(now, c.periods...)
		fork := wire.HistoryID{1}
		if !c.undated {
			fork = fork.CreatedAt(wall - clock.Time(now-recoveredAt))
		}
		hello := &wire.Hello{HistoryID: fork, Wall: wall, Parents: []wire.Parent{{HistoryID: u.historyID, Reason: wire.Ordered}}}
		if got := u.standing(&peer{hello: hello, helloAt: now}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestUptimeLearnsPeriods(t *testing.T) {
	const m, now = time.Minute, 100 * time.Minute
	for name, c := range map[string]struct {
		leader id.PeerID
		want   []period
	}{
		"a member with a leader fills gaps":        {id.PeerID{1}, []period{{0, now}}},
		"a member without one adds only the start": {id.PeerID{}, []period{{0, 20 * m}, {90 * m, now}}},
	} {
		u := uptimeAt(now, period{10 * m, 20 * m}, period{90 * m, now})
		u.learn(id.PeerID{2}, &wire.Hello{Leader: c.leader, Uptime: wire.Uptime{Periods: []wire.Period{{From: now}}}})
		if !slices.Equal(u.periods, c.want) {
			t.Errorf("%s: got %v, want %v", name, u.periods, c.want)
		}
	}
}

// A link that keeps failing does not make a member forget a long period.
func TestUptimeForgetsShortPeriods(t *testing.T) {
	u := uptimeAt(time.Hour, period{0, time.Hour})
	for i := range time.Duration(2 * wire.MaxPeriods) {
		u.add(period{(2 + i) * time.Hour, (2+i)*time.Hour + time.Second})
	}
	if len(u.periods) != wire.MaxPeriods || u.periods[0] != (period{0, time.Hour}) {
		t.Errorf("got %v", u.periods)
	}
}
