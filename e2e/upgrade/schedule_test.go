//go:build linux

package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// A roll-out neither loses nor repeats a tick. The interval is so short that each election makes several ticks share a command.
func TestScheduleDuringRollingUpgrade(t *testing.T) {
	const every = 50 * time.Millisecond
	c := newCluster(t, previousRelease)
	c.servers[0].retry(fmt.Sprint("SetSchedule ", every))
	awaitTicks := func(n *node) {
		want := n.status().Len + 10
		c.await(func() error {
			if got := n.status().Len; got < want {
				return fmt.Errorf("%s has %d jobs, want %d", n.name, got, want)
			}
			return nil
		})
	}
	for _, n := range c.servers {
		awaitTicks(n)
		n.Kill()
		n.start(currentRelease)
		c.awaitHealthy()
	}
	awaitTicks(c.servers[0])
	c.servers[0].retry("pause-schedule")
	c.compareStates()

	var ticks []time.Time
	for _, key := range ask[[]string](c.servers[0], "keys") {
		tick, err := time.Parse(time.RFC3339, strings.TrimPrefix(key, "tick@"))
		if err != nil { // a repeated tick gets a longer key
			t.Fatal(err)
		}
		ticks = append(ticks, tick)
	}
	slices.SortFunc(ticks, time.Time.Compare)
	for i := 1; i < len(ticks); i++ {
		if ticks[i].Sub(ticks[i-1]) != every {
			t.Errorf("the tick after %v is %v", ticks[i-1], ticks[i])
		}
	}
	t.Logf("%d ticks", len(ticks))
}
