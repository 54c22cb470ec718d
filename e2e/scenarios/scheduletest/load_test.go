package scheduletest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
)

const roundTrip = 800 * time.Millisecond

// addTenants stores n schedules with three ticks from 03:00 on, and then makes the links slow. It returns the leader.
func (c *cluster) addTenants(n int, unique bool) int {
	leader := c.leader()
	for i := range n {
		spec := jobs.New("v", jobs.Key(fmt.Sprint("tenant", i)))
		spec.Unique = unique
		check(c.queues[leader].Client().SetSchedule(c.Context(), jobs.Schedule{Name: spec.Key, Cron: "0-2 3 * * *"}, spec))
	}
	c.sim.SetLinks(testnet.Link{Delay: roundTrip / 2})
	return leader
}

// expectPunctual returns the ticks of the jobs whose keys have a prefix, and checks that none was enqueued late.
func (c *cluster) expectPunctual(node int, prefix string) (ticks []time.Time) {
	c.Helper()
	var latest time.Duration
	for key, enqueued := range c.keys(node) {
		if _, text, _ := strings.Cut(key, "@"); strings.HasPrefix(key, prefix) {
			tick := must(time.Parse(time.RFC3339, text))
			ticks, latest = append(ticks, tick), max(latest, enqueued.Sub(tick))
		}
	}
	c.Logf("the latest of %d jobs was enqueued %v after its tick", len(ticks), latest)
	if latest > 3*roundTrip {
		c.Errorf("a job was %v late", latest)
	}
	return ticks
}

func TestManySchedules(t *testing.T) {
	n := tier.Pick(100, 1000, 1000)
	for _, unique := range []bool{false, true} {
		t.Run(fmt.Sprint("unique=", unique), func(t *testing.T) {
			run(t, "2h58m", 3, func(c *cluster) {
				leader := c.addTenants(n, unique)
				until("2h59m55s")
				followerCalls := func() float64 { return c.total("groups_calls_total") - c.metric(leader, "groups_calls_total") }
				before := followerCalls()
				until("3h2m4s")
				if calls := followerCalls() - before; calls > 0 {
					c.Errorf("the followers have made %v calls, although the leader works", calls)
				}
				if unique { // no worker runs, so the first tick creates a job and the others are skipped
					c.expectTotal("schedule_unique_skips_total", float64(2*n))
					c.expectTotal("jobs", float64(3*n))
				} else if got := len(c.expectPunctual(leader, "tenant")); got != 3*n {
					c.Errorf("got %d of %d ticks", got, 3*n)
				}
			})
		})
	}
}

// A frequent schedule loses no tick beside many others, even if its interval is shorter than a commit.
func TestBusyNeighbors(t *testing.T) {
	for _, every := range []time.Duration{5 * time.Second, 100 * time.Millisecond} {
		t.Run(every.String(), func(t *testing.T) {
			run(t, "2h58m", 3, func(c *cluster) {
				leader := c.addTenants(tier.Pick(100, 999, 999), false)
				until("2h59m50.05s")
				check(c.queues[leader].SetSchedule(c.Context(), jobs.Schedule{Name: "poll", Every: every}, "v"))
				until("3h0m22s")
				end, got := time.Now().Add(-2*time.Second), 0
				for _, tick := range c.expectPunctual(leader, "poll@") {
					if !tick.After(end) {
						got++
					}
				}
				if want := int(30 * time.Second / every); got != want {
					c.Errorf("got %d of %d ticks", got, want)
				}
			})
		})
	}
}

// Several ticks are due at each commit, and the queue has room for only some of them.
func TestFrequentTicksFillQueue(t *testing.T) {
	run(t, "0s", 3, func(c *cluster) {
		leader := c.addTenants(0, false)
		check(c.queues[leader].SetSchedule(c.Context(), jobs.Schedule{Name: "poll", Every: 100 * time.Millisecond}, "v"))
		time.Sleep(20 * time.Second)
		if got, blocked := len(c.keys(leader)), c.metric(leader, "collections_schedules_blocked"); got != 3 || blocked != 1 {
			c.Errorf("got %d jobs and %v blocked schedules, want 3 and 1", got, blocked)
		}
	}, collections.Bounded(3))
}

// After a real outage, CatchUp still applies.
func TestOutage(t *testing.T) {
	run(t, "2h59m", 3, func(c *cluster) {
		check(c.queues[0].SetSchedule(c.Context(), everyMinute, "v"))
		until("3h0m10s")
		c.sim.Partition([]int{0}, []int{1}, []int{2})
		until("3h4m10s")
		c.sim.Heal()
		until("3h4m50s")
		keys := c.keys(0)
		for _, missed := range []string{"03:02", "03:03"} { // the tick at 03:01 was waiting for its commit
			if _, ok := keys["report@2000-01-01T"+missed+":00Z"]; ok {
				c.Errorf("the tick at %s was enqueued", missed)
			}
		}
		if _, ok := keys["report@2000-01-01T03:04:00Z"]; !ok {
			c.Errorf("the latest tick is missing in %v", keys)
		}
	})
}

// A member proposes no ticks during an outage, because such a call would commit at its end, in addition to CatchUp.
func TestOutageOfFrequentTicks(t *testing.T) {
	run(t, "2h59m", 3, func(c *cluster) {
		check(c.queues[0].SetSchedule(c.Context(), jobs.Schedule{Name: "report", Every: time.Second}, "v"))
		until("2h59m30s")
		c.sim.Partition([]int{0}, []int{1}, []int{2})
		until("3h0m38s")
		c.sim.Heal()
		until("3h1m0s")
		for key := range c.keys(0) {
			if key >= "report@2000-01-01T02:59:40Z" && key < "report@2000-01-01T03:00:37Z" {
				c.Errorf("%s was enqueued", key)
			}
		}
	})
}
