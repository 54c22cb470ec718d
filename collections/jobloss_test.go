package collections_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestSchedulesWithOneKeyAllRun(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		for _, name := range []string{"europe", "india"} {
			checkNoError(t, qs[0].SetSchedule(t.Context(), collections.ScheduleSpec{Name: name, Every: time.Minute}, intSpec{Key: "report"}))
		}
		time.Sleep(61 * time.Second)
		expect(t, "2")(qs[0].Len())
		first := mustTake(t, qs[0], time.Hour).Entry().Key
		expect(t, first+"@india")(mustTake(t, qs[0], time.Hour).Entry().Key)
	})
}

func TestUniqueScheduleKeepsDeadLetters(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		ctx, q := t.Context(), qs[0]
		checkNoError(t, q.SetSchedule(ctx, collections.ScheduleSpec{Name: "backup", Every: time.Second}, intSpec{Priority: 2, Value: 7, Unique: true}))
		for i := range 3 {
			job := mustTake(t, q, time.Hour)
			time.Sleep(2500 * time.Millisecond)
			expect(t, fmt.Sprint("backup 0 ", i))(job.Entry().Key, q.Status().Jobs.Ready, q.Status().Jobs.Failed)
			checkNoError(t, job.Fail(ctx, collections.Permanent(errors.New("broken"))))
		}
		mustTake(t, q, time.Hour)
		must(q.RetryFailed(ctx))
		e := mustTake(t, q, time.Hour).Entry()
		expect(t, "true 2 7")(strings.HasPrefix(e.Key, "backup@"), e.Priority, e.Value)
	})
}

// A dead letter whose key is not a string cannot be moved aside.
func TestDeadLetterBlocksUniqueSchedule(t *testing.T) {
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		ctx, q := t.Context(), must(collections.NewPriorityQueue[int, int, int](net.Node(0), "q"))
		checkNoError(t, q.SetSchedule(ctx, collections.ScheduleSpec{Name: "s", Every: time.Second}, collections.JobSpec[int, int, int]{Unique: true}))
		checkNoError(t, must(q.Take(ctx, time.Hour)).Fail(ctx, collections.Permanent(errors.New("broken"))))
		time.Sleep(5 * time.Second)
		expect(t, "1 1")(q.Status().Jobs.Failed, net.Node(0).Status().Groups[0].Collection.Jobs.BlockedSchedules)
		must(q.PurgeFailed(ctx))
		must(q.Take(ctx, time.Hour))
	})
}

func TestBlockedScheduleIsReported(t *testing.T) {
	t.Parallel()
	withSim(t, 0, func(t *testing.T, net *testnet.Sim) {
		reg := prometheus.NewRegistry()
		net.Add(mosaik.WithMetrics(reg))
		ctx, q := t.Context(), openJobs(t, net.Node(0), collections.Bounded(1))
		reported := func() (any, any, any) {
			m := gatherMetrics(t, reg)
			return net.Node(0).Status().Groups[0].Collection.Jobs.BlockedSchedules, m["schedules_blocked queue jobs"], m["schedule_skips_total queue jobs"]
		}
		checkNoError(t, q.SetSchedule(ctx, collections.ScheduleSpec{Name: "s", Every: time.Minute}, intSpec{}))
		time.Sleep(190 * time.Second)
		expect(t, "1 1 0")(reported())
		listed := must(q.Schedules(ctx))[0]
		expect(t, "true true")(listed.Error == "", listed.Next.Before(time.Now()))
		must(q.Purge(ctx, collections.JobReady))
		time.Sleep(3 * time.Second)
		expect(t, "0 0 1")(reported())
		time.Sleep(time.Minute)
		expect(t, "1 1 1")(reported())
		must(q.DeleteSchedule(ctx, "s"))
		time.Sleep(3 * time.Second)
		expect(t, "0 0 1")(reported())
	})
}

func TestNewResultsArriveAfterTTLIsShortened(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		ctx, q := t.Context(), qs[0]
		state := func(key string) collections.JobState { return must(q.JobStatus(ctx, key)).State }
		for round, ttl := range []time.Duration{time.Hour, time.Minute} {
			must(q.SetPolicy(ctx, collections.JobPolicy{ResultTTL: ttl, MaxResultBytes: 1 << 20}))
			for i := range 5 { // four results fit
				key := fmt.Sprint(5*round + i)
				mustEnqueue(t, q, intSpec{Key: key})
				job := mustTake(t, q, time.Hour)
				checkNoError(t, job.SetResult(strings.Repeat("x", 250_000)))
				checkNoError(t, job.Done(ctx))
				time.Sleep(time.Second)
				expect(t, "completed")(state(key))
			}
		}
		mustEnqueue(t, q, intSpec{Key: "9"})
		expect(t, "unknown completed unknown completed ready")(state("0"), state("1"), state("5"), state("6"), state("9"))
		time.Sleep(time.Minute)
		expect(t, "unknown")(state("8"))
	})
}

func panicAtDepth(depth int) {
	if depth == 0 {
		panic(strings.Repeat("é\n", 100))
	}
	panicAtDepth(depth - 1)
}

func TestPanicKeepsTraceback(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		ctx, q := t.Context(), qs[0]
		must(q.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 1}))
		mustEnqueue(t, q, intSpec{Key: "a"})
		startPool(t, q, collections.Pool{}, func(context.Context, *intJob) error {
			panicAtDepth(100)
			return nil
		})
		s, err := q.Wait(ctx, "a")
		if want := "panic: " + strings.Repeat("é\n", 100); s.LastError != want || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("the last error is %q, and Wait returned %q", s.LastError, err)
		}
		if len(s.LastError+s.Traceback) > 1024 || !strings.HasPrefix(s.Traceback, "    at collections_test.panicAtDepth (") || !strings.Contains(s.Traceback, "jobloss_test.go:") {
			t.Errorf("the traceback is %q", s.Traceback)
		}
		stats := q.Status().Jobs
		if stats.LastError != s.LastError || stats.Traceback != s.Traceback {
			t.Errorf("the statistics are %+v", stats)
		}
	})
}

func TestPoolEndsInGracePeriodWithoutMembers(t *testing.T) {
	t.Parallel()
	for _, node := range []int{0, 3} { // a member and a client
		withSlowLinks(t, func(t *testing.T, net *testnet.Sim) {
			const grace = 2 * time.Second
			q := openMembers(t, net, collections.NewPriorityQueue[int, string, int])[0]
			mustEnqueue(t, q, numberedJobs(2)...)
			run, finish := q.RunPool, make(chan struct{})
			if node == 3 {
				run = mustConnect[*jobClient](t)(collections.NewPriorityQueueClient[int, string, int](net.Node(node), "m")).RunPool
			}
			stop := startGoroutine(t, func(ctx context.Context) {
				_ = run(ctx, collections.Pool{Workers: 3, GracePeriod: grace}, func(_ context.Context, j *intJob) error {
					<-finish
					return []error{nil, errors.New("broken")}[j.Entry().Value]
				})
			})
			net.WaitFor("both claims", func() bool { return q.Status().Jobs.Taken == 2 })
			time.Sleep(time.Second)
			net.Isolate(node)
			close(finish)
			start := time.Now()
			stop()
			expect(t, grace.String())(time.Since(start))
		})
	}
}
