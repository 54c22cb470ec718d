package collections_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// startPeriodic enqueues a job each second, whose value is the tick in Unix seconds.
func startPeriodic(t *testing.T, q *jobQueue, catchUp int) (stop func()) {
	return startGoroutine(t, func(ctx context.Context) {
		periodic := collections.Periodic{Name: "report", Schedule: collections.Every(time.Second), CatchUp: catchUp}
		if err := q.RunPeriodic(ctx, periodic, func(tick time.Time) intSpec { return intSpec{Key: tick.String(), Value: int(tick.Unix())} }); err != nil {
			t.Errorf("RunPeriodic: %v", err)
		}
	})
}

func TestEachTickIsEnqueuedOnce(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		qs := openAllJobs(t, net.Net)
		net.WaitFor("three voters", func() bool { return qs[0].Status().Group.Voters == 3 })
		net.SetLinks(testnet.Link{Delay: 5 * time.Millisecond, Jitter: 5 * time.Millisecond})
		var mu sync.Mutex
		var ticks []int
		leader := net.IndexOf(qs[0].Status().Group.Leader)
		startPool(t, qs[(leader+1)%3], collections.Pool{}, func(_ context.Context, job *intJob) error {
			mu.Lock()
			defer mu.Unlock()
			ticks = append(ticks, job.Entry().Value)
			if job.Enqueued().Unix() < int64(job.Entry().Value) {
				t.Errorf("tick %s was enqueued early, at %v", job.Entry().Key, job.Enqueued())
			}
			return nil
		})
		for _, q := range qs {
			startPeriodic(t, q, 100)
		}
		time.Sleep(4 * time.Second)
		net.Isolate(leader)
		time.Sleep(5 * time.Second)
		net.Heal()
		time.Sleep(6500 * time.Millisecond)
		mu.Lock()
		defer mu.Unlock()
		if len(ticks) < 15 || len(ticks) != ticks[len(ticks)-1]-ticks[0]+1 || len(slices.Compact(slices.Clone(ticks))) != len(ticks) || !slices.IsSorted(ticks) {
			t.Errorf("the ticks are not consecutive: %v", ticks)
		}
	})
}

func TestMissedTicks(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		q := qs[0]
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(1200 * time.Millisecond)))
		for _, step := range []struct{ catchUp, want int }{{0, 0}, {0, 1}, {3, 3}, {100, 5}} {
			mustWrite[int](t)(q.Clear(t.Context()))
			stop := startPeriodic(t, q, step.catchUp)
			time.Sleep(100 * time.Millisecond)
			stop()
			var got, want []int
			for e := range q.Ascend() {
				got = append(got, int(time.Now().Unix())-e.Value)
			}
			for age := step.want - 1; age >= 0; age-- {
				want = append(want, age)
			}
			if !slices.Equal(got, want) {
				t.Errorf("with CatchUp %d, the ticks are %v seconds old, want %v", step.catchUp, got, want)
			}
			time.Sleep(4900 * time.Millisecond)
		}
	})
}

func TestCron(t *testing.T) {
	t.Parallel()
	berlin, err := time.LoadLocation("Europe/Berlin")
	checkNoError(t, err)
	for _, c := range []struct{ name, expression, from, want string }{
		{"time zone", "0 9 * * *", "2026-06-01T12:00:00Z", "06-02 07:00, 06-03 07:00"},
		{"white space", "\ufeff 0\t9  * * MON-FRI\r\n", "2026-06-05T12:00:00Z", "06-08 07:00, 06-09 07:00"},
		{"either day field", "0 12 13 * 5", "2026-06-10T00:00:00Z", "06-12 10:00, 06-13 10:00, 06-19 10:00"},
		{"Sunday as 7", "0 12 * * 7", "2026-06-10T00:00:00Z", "06-14 10:00"},
		{"descriptor", "@daily", "2026-01-01T12:00:00Z", "01-01 23:00"},
		{"skipped hour", "30 2 * * *", "2026-03-28T12:00:00Z", "03-29 01:30, 03-30 00:30"},
		{"repeated hour", "30 2 * * *", "2026-10-24T12:00:00Z", "10-25 00:30, 10-26 01:30"},
		{"hourly in the repeated hour", "30 * * * *", "2026-10-25T00:00:00Z", "10-25 00:30, 10-25 01:30, 10-25 02:30"},
	} {
		schedule, err := collections.Cron(c.expression, berlin)
		checkNoError(t, err)
		tick, _ := time.Parse(time.RFC3339, c.from)
		var got []string
		for range strings.SplitSeq(c.want, ", ") {
			tick = schedule.Next(tick)
			got = append(got, tick.UTC().Format("01-02 15:04"))
		}
		if got := strings.Join(got, ", "); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
	for _, invalid := range []string{"", "* * * *", "0 0 0 * * *", "61 * * * *", "0 0 30 2 *", "@every 5m", "TZ=UTC 0 0 * * *", "@manual"} {
		if _, err := collections.Cron(invalid, berlin); err == nil {
			t.Errorf("%q was accepted", invalid)
		}
	}
}
