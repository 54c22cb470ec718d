package collections_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestStoredScheduleEnqueuesEachTickOnce(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		ctx, qs := t.Context(), openAllJobs(t, net.Net)
		net.WaitFor("three voters", func() bool { return qs[0].Status().Group.Voters == 3 })
		leader := net.IndexOf(qs[0].Status().Group.Leader)
		q, spec := qs[(leader+1)%3], collections.ScheduleSpec{Name: "report", Every: time.Second, CatchUp: 100}
		checkNoError(t, q.SetSchedule(ctx, spec, intSpec{Value: 7}))
		ticks := make(chan string, 100)
		startPool(t, q, collections.Pool{}, func(_ context.Context, job *intJob) error {
			ticks <- job.Entry().Key
			return nil
		})
		time.Sleep(3 * time.Second)
		net.Isolate(leader)
		time.Sleep(5 * time.Second)
		net.Heal()
		checkNoError(t, q.SetSchedule(ctx, spec, intSpec{Value: 7}))
		time.Sleep(7 * time.Second)
		first := must(time.Parse("report@"+time.RFC3339, <-ticks))
		for i := range 12 {
			expect(t, "report@"+first.Add(time.Duration(i+1)*time.Second).Format(time.RFC3339))(<-ticks)
		}
	})
}

func TestStoredScheduleCatchesUpAndPauses(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx, q := t.Context(), openJobs(t, net.Node(0), collections.Bounded(3))
		c := connectJobs(t, net.Node(1))
		mustEnqueue(t, q, numberedJobs(3)...)
		time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(90 * time.Second)))
		checkNoError(t, c.SetSchedule(ctx, collections.ScheduleSpec{Name: "s", Cron: "* * * * *", TimeZone: "Europe/Berlin", CatchUp: 2}, intSpec{Key: "k", Value: 7}))
		time.Sleep(4 * time.Minute) // the queue is full
		must(c.Purge(ctx, collections.JobReady))
		time.Sleep(2 * time.Second)
		s := must(c.Schedules(ctx))[0]
		expect(t, `2 "k" 7 1m0s 32s`)(q.Len(), s.Job.Key, s.Job.Value, s.Next.Sub(s.Last), time.Since(s.Last).Round(time.Second))

		expect(t, "true")(must(c.SetSchedulePaused(ctx, "s", true)))
		time.Sleep(2 * time.Minute)
		must(c.SetSchedulePaused(ctx, "s", false))
		time.Sleep(2 * time.Second)
		expect(t, "2")(q.Len())
		time.Sleep(time.Minute)
		expect(t, "3 true false")(q.Len(), must(c.DeleteSchedule(ctx, "s")), must(c.DeleteSchedule(ctx, "s")))
	})
}

func TestClientListsOutcomesOfTicks(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx, q := t.Context(), openJobs(t, net.Node(1))
		checkNoError(t, q.SetSchedule(ctx, collections.ScheduleSpec{Name: "s", Every: time.Second}, intSpec{Unique: true}))
		time.Sleep(3 * time.Second)
		s := must(connectJobs(t, net.Node(0)).Schedules(ctx))[0]
		expect(t, "true true")(!s.LastJob.IsZero(), s.SkipReason != "")
	})
}

func TestInvalidSchedules(t *testing.T) {
	t.Parallel()
	for _, s := range []collections.ScheduleSpec{
		{Every: time.Second}, {Name: "a/b", Every: time.Second}, {Name: "s"}, {Name: "s", Every: time.Millisecond},
		{Name: "s", Every: time.Second, Cron: "@daily"}, {Name: "s", Every: time.Second, TimeZone: "UTC"},
		{Name: "s", Cron: "@daily", TimeZone: "Local"}, {Name: "s", Cron: "61 * * * *"}, {Name: "s", Cron: "@daily", CatchUp: -1},
	} {
		if s.Validate() == nil {
			t.Errorf("%+v was accepted", s)
		}
	}
	checkNoError(t, collections.ScheduleSpec{Name: "s", Cron: "@daily", TimeZone: "utc"}.Validate())
	for cron, want := range map[string]string{"x * * * *": `from "x"`, "* * L * *": "not supported", "* * * * 5#2": "not supported"} {
		if err := (collections.ScheduleSpec{Name: "s", Cron: cron}).Validate(); !strings.HasSuffix(fmt.Sprint(err), want) {
			t.Errorf("the error for %q is %v, and should end with %s", cron, err, want)
		}
	}
}

func TestScheduleLimits(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		for _, limit := range []struct{ schedules, size int }{{1000, 0}, {16, 250_000}} {
			ctx := t.Context()
			q := mustOpen[*collections.PriorityQueue[int, string, int]](t)(collections.NewPriorityQueue[int, string, int](net.Node(0), fmt.Sprint(limit)))
			set := func(i int) error {
				return q.SetSchedule(ctx, collections.ScheduleSpec{Name: fmt.Sprint(i), Every: time.Hour}, intSpec{Key: strings.Repeat("k", limit.size)})
			}
			for i := range limit.schedules {
				checkNoError(t, set(i))
			}
			checkIs(t, set(-1), collections.ErrNotApplied)
			checkNoError(t, set(0))
			expect(t, fmt.Sprint(limit.schedules, true))(len(must(q.Schedules(ctx))), must(q.DeleteSchedule(ctx, "0")))
			checkNoError(t, set(-1))
		}
	})
}

// All jobs are completed with their results if more of them finish at once than fit into a batch of completions.
func TestCompletionsBeyondOneBatch(t *testing.T) {
	t.Parallel()
	withSlowLinks(t, func(t *testing.T, net *testnet.Sim) {
		ctx, q := t.Context(), openMembers(t, net, collections.NewPriorityQueue[int, string, int])[0]
		must(q.SetPolicy(ctx, collections.JobPolicy{ResultTTL: time.Hour}))
		specs := make([]intSpec, 600)
		for i := range specs {
			specs[i].Key = fmt.Sprint(i)
		}
		must(q.Enqueue(ctx, specs...))
		finish := time.Now().Add(2 * time.Second)
		startPool(t, q, collections.Pool{Workers: len(specs)}, func(_ context.Context, j *intJob) error {
			time.Sleep(time.Until(finish))
			return j.SetResult(true)
		})
		time.Sleep(4 * time.Second)
		stats := q.Status().Jobs
		expect(t, "600 600 0")(stats.Completed, stats.Results, stats.FailedAttempts)
	})
}

func TestWaitReturnsResultOrFinalError(t *testing.T) {
	t.Parallel()
	localAndRemote(t, func(t *testing.T, member, client *mosaik.Network) {
		ctx, q := t.Context(), openJobs(t, member)
		c := connectJobs(t, client)
		must(c.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 2, Backoff: time.Millisecond, ResultTTL: time.Minute, MaxResultBytes: 1 << 20}))
		expect(t, "1m0s")(must(c.Policy(ctx)).ResultTTL)
		startClientPool(t, c, collections.Pool{}, func(_ context.Context, j *intJob) error {
			if j.Entry().Value < 0 || j.Attempt() == 1 {
				return errors.New("broken")
			}
			return j.SetResult(strings.Repeat("x", j.Entry().Value))
		})
		run := func(key string, size int) (collections.JobStatus, error) {
			mustEnqueue(t, q, intSpec{Key: key, Value: size})
			return c.Wait(ctx, key)
		}
		start := time.Now()
		s := must(run("a", 2))
		expect(t, `completed "xx" 2 broken true`)(s.State, string(s.Result), s.Attempts, s.LastError, time.Since(start) < time.Second/2)
		_, err := run("a", -1)
		checkIs(t, err, collections.ErrJobFailed)
		s, _ = run("large", collections.MaxResultSize)
		expect(t, "failed true")(s.State, strings.Contains(s.LastError, groups.ErrTooLarge.Error()))

		for i := range 5 {
			must(run(fmt.Sprint(i), 250_000))
		}
		page := must(c.CompletedJobs(ctx, "", 3))
		rest := must(c.CompletedJobs(ctx, page.Cursor, 3))
		expect(t, `"4" true 1 1`)(page.Items[0].Key, page.More, len(rest.Items), q.Status().Jobs.ResultsDropped)
		time.Sleep(62 * time.Second)
		_, err = q.Wait(ctx, "4")
		checkIs(t, err, collections.ErrJobUnknown)
		expect(t, "0")(q.Status().Jobs.Results)
	})
}

func TestPausedQueueHandsOutNoJob(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		ctx, q := t.Context(), qs[0]
		checkNoError(t, q.SetPaused(ctx, true))
		mustEnqueue(t, q, intSpec{Key: "a", UniqueFor: time.Hour})
		checkNoJob(t, q)
		checkNoError(t, q.SetPaused(ctx, false))
		checkNoError(t, mustTake(t, q, time.Minute).Done(ctx))
		expect(t, "0")(mustEnqueue(t, q, intSpec{Key: "a", UniqueFor: time.Hour}))
		must(q.ClearAll(ctx))
		expect(t, "1")(mustEnqueue(t, q, intSpec{Key: "a", UniqueFor: time.Hour}))
	})
}
