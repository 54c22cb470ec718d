package host

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// An idle group is woken about once per hour, and at once when the wall clock is set.
func TestClockWatcherWakesIdleGroups(t *testing.T) {
	t.Parallel()
	flushes := 0
	g := newTestGroup(t, &fakeEngine{before: func(*core.Output) { flushes++ }}, &sumMachine{}, GroupConfig{})
	g.roles.wg.Wait()
	g.state.update(func(s *State) { s.Online = true })
	var w clockWatcher
	now := clock.Reading{Wall: clock.Time(time.Hour)}
	woken := func(elapsed, step time.Duration) bool {
		before := flushes
		now.Monotonic, now.Wall = now.Monotonic+elapsed, now.Wall+clock.Time(elapsed+step)
		w.check(now, func() []*Group { return []*Group{g} })
		g.roles.wg.Wait()
		return flushes > before
	}
	wakes := 0
	for range 2 * wakeBuckets {
		if woken(wakeInterval, 0) {
			wakes++
		}
	}
	if wakes != 2 {
		t.Errorf("woken %d times in two rounds", wakes)
	}
	for step, want := range map[time.Duration]bool{time.Second: false, time.Hour: true, -time.Hour: true} {
		if got := woken(time.Second, step); got != want {
			t.Errorf("after a step of %v: woken %v, want %v", step, got, want)
		}
	}
}
