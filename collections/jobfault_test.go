package collections_test

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// A job that finishes during an outage is not repeated if the outage is shorter than its lease.
func TestPoolReportsAResultAfterAnOutage(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		mustEnqueue(t, qs[0], intSpec{Key: "a"})
		var runs atomic.Int32
		startPool(t, qs[1], collections.Pool{Lease: time.Minute}, func(context.Context, *intJob) error {
			if runs.Add(1) == 1 {
				net.Isolate(1)
				net.Reset(0, 1)
				time.AfterFunc(8*time.Second, net.Heal)
			}
			return nil
		})
		time.Sleep(30 * time.Second)
		checkJobs(t, qs[0], "")
		if runs.Load() != 1 {
			t.Errorf("the job ran %d times", runs.Load())
		}
	})
}

func TestPoolStopsReportingAfterItsGracePeriod(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		mustEnqueue(t, qs[0], intSpec{Key: "a"})
		isolated := make(chan struct{})
		stop := startPool(t, qs[1], collections.Pool{Lease: time.Hour, GracePeriod: time.Second}, func(context.Context, *intJob) error {
			net.Isolate(1)
			close(isolated)
			return nil
		})
		<-isolated
		start := time.Now()
		stop()
		if time.Since(start) > 7*time.Second {
			t.Errorf("the pool stopped after %v", time.Since(start))
		}
	})
}

// A Detach whose response is lost may have shortened the lease.
func TestLostDetachResponseCancelsTheHandler(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		mustEnqueue(t, qs[0], intSpec{Key: "a"})
		started := make(chan context.Context, 1)
		startPool(t, qs[1], collections.Pool{GracePeriod: -1}, func(ctx context.Context, job *intJob) error {
			started <- ctx
			net.CutOneWay(0, 1)
			_, err := job.Detach(ctx, time.Second)
			return err
		})
		first := <-started
		mustTake(t, qs[0], time.Minute)
		if first.Err() == nil {
			t.Error("another worker has the job, and the first handler is not canceled")
		}
	})
}

func TestDetachOfAReplacedJobStartsTheReplacement(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		mustEnqueue(t, qs[0], intSpec{Key: "a"})
		job := mustTake(t, qs[0], time.Hour)
		mustEnqueue(t, qs[0], intSpec{Key: "a"})
		_, err := job.Detach(t.Context(), time.Hour)
		checkLost(t, "Detach", err)
		checkJobs(t, qs[0], "a ready 0")
	})
}

func TestDoneAndEnqueueDrainsAnOverfullQueue(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		ctx, q := t.Context(), qs[0]
		mustEnqueue(t, q, intSpec{Key: "a"})
		checkNoError(t, mustTake(t, q, time.Minute).Fail(ctx, collections.Permanent(fs.ErrInvalid)))
		mustEnqueue(t, q, intSpec{Key: "b"})
		mustWrite[int](t)(q.RetryFailed(ctx))
		job := mustTake(t, q, time.Minute)
		if err := job.DoneAndEnqueue(ctx, intSpec{Key: "c"}, intSpec{Key: "d"}); !errors.Is(err, collections.ErrQueueFull) {
			t.Errorf("growing the queue returned %v", err)
		}
		checkNoError(t, job.DoneAndEnqueue(ctx, intSpec{Key: "c"}))
		checkNoError(t, job.DoneAndEnqueue(ctx, intSpec{Key: "c"}))
		checkNotApplied(t, "a repeated call with another job", job.DoneAndEnqueue(ctx, intSpec{Key: "d"}))
		if q.Len() != 2 || !q.Has("c") {
			t.Errorf("the queue has %q", jobStates(q))
		}
	}, collections.Bounded(1))
}

func TestSnoozeAfterTheAttemptLimitWasLowered(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		ctx, q := t.Context(), qs[0]
		mustEnqueue(t, q, intSpec{Key: "a"})
		checkNoError(t, mustTake(t, q, time.Minute).Return(ctx, 0))
		mustSetPolicy(t, q, collections.JobPolicy{MaxAttempts: 1})
		checkNoError(t, mustTake(t, q, time.Minute).Fail(ctx, collections.Snooze(time.Second)))
		time.Sleep(2 * time.Second)
		checkJobs(t, q, "a ready 1")
	})
}

func TestIdleQueueExpiresADeadLetterOfACrashedWorker(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		mustSetPolicy(t, qs[0], collections.JobPolicy{MaxAttempts: 1, FailedTTL: time.Second})
		mustEnqueue(t, qs[0], intSpec{Key: "a"})
		mustTake(t, qs[0], time.Second)
		time.Sleep(6 * time.Second)
		checkJobs(t, qs[0], "")
	})
}

func TestExtremeDurations(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		const forever = time.Duration(math.MaxInt64)
		q := qs[0]
		mustSetPolicy(t, q, collections.JobPolicy{FailedTTL: forever})
		mustEnqueue(t, q, intSpec{Key: "a", Delay: forever}, intSpec{Key: "b", UniqueFor: forever}, intSpec{Key: "c", Value: 1})
		startPool(t, q, collections.Pool{Lease: forever, Timeout: forever, GracePeriod: forever}, func(ctx context.Context, job *intJob) error {
			if err := runFor(ctx, time.Second); err != nil || job.Entry().Value == 0 {
				return err
			}
			return collections.Snooze(forever)
		})
		time.Sleep(5 * time.Second)
		mustEnqueue(t, q, intSpec{Key: "b", UniqueFor: forever})
		if s := q.Status().Jobs; s.Delayed != 2 || s.Completed != 1 || q.Len() != 2 {
			t.Errorf("the queue has %q", jobStates(q))
		}
	})
}

func TestImportKeepsDeadLettersInABoundedManagedQueue(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		ctx, q := t.Context(), qs[0]
		mustEnqueue(t, q, intSpec{Key: "a"})
		checkNoError(t, mustTake(t, q, time.Minute).Fail(ctx, collections.Permanent(fs.ErrInvalid)))
		mustEnqueue(t, q, intSpec{Key: "b"}, intSpec{Key: "c", Delay: time.Hour})
		want := jobStates(q)
		var export strings.Builder
		checkNoError(t, q.Export(ctx, &export))
		mustWrite[int](t)(q.Clear(ctx))
		mustWrite[int](t)(q.Import(ctx, strings.NewReader(export.String())))
		checkJobs(t, q, want)
	}, collections.Bounded(2))
}

func TestRunPeriodicStopsWhenOneOfTwoHandlesIsClosed(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, net *testnet.Sim, _ []*jobQueue) {
		q := openJobs(t, net.Node(0))
		time.AfterFunc(time.Second, func() { q.Close() })
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		err := q.RunPeriodic(ctx, collections.Periodic{Name: "p", Schedule: collections.Every(time.Hour)}, func(time.Time) intSpec { return intSpec{} })
		if !errors.Is(err, collections.ErrClosed) {
			t.Errorf("RunPeriodic returned %v", err)
		}
	})
}

// microsecondSchedule has a tick every microsecond.
type microsecondSchedule struct{}

func (microsecondSchedule) Next(t time.Time) time.Time {
	return t.Truncate(time.Microsecond).Add(time.Microsecond)
}

func TestRunPeriodicRejectsADenseSchedule(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		err := qs[0].RunPeriodic(ctx, collections.Periodic{Name: "p", Schedule: microsecondSchedule{}}, func(time.Time) intSpec {
			time.Sleep(time.Second)
			if qs[0].Len() > 0 {
				cancel()
			}
			return intSpec{}
		})
		checkNotApplied(t, "RunPeriodic", err)
	})
}

// The Unwrap method of a nil *fs.PathError panics.
func TestPoolSurvivesANilPointerError(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		mustEnqueue(t, qs[0], intSpec{Key: "a"})
		startPool(t, qs[0], collections.Pool{}, func(context.Context, *intJob) error { return (*fs.PathError)(nil) })
		net.WaitFor("a failed attempt", func() bool { return qs[0].Status().Jobs.FailedAttempts > 0 })
	})
}

func TestPoolDrainsThroughALeaderChange(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		qs := openAllJobs(t, net.Net)
		net.WaitFor("three voters", func() bool { return qs[0].Status().Group.Voters == 3 })
		mustEnqueue(t, qs[0], numberedJobs(6)...)
		leader := net.IndexOf(qs[0].Status().Group.Leader)
		q := qs[(leader+1)%3]
		stop := startPool(t, q, collections.Pool{Workers: 4}, func(ctx context.Context, _ *intJob) error { return runFor(ctx, time.Second) })
		time.Sleep(990 * time.Millisecond)
		net.PowerOff(leader)
		stop()
		checkJobs(t, q, "00004 ready 0, 00005 ready 0")
	})
}

// The worker loses the responses to ticks, claims and completions.
func TestLostResponsesRepeatNoTickAndNoJob(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		startGoroutine(t, func(ctx context.Context) {
			p := collections.Periodic{Name: "p", Schedule: collections.Every(time.Second), CatchUp: 100}
			if err := qs[1].RunPeriodic(ctx, p, func(tick time.Time) intSpec { return intSpec{Key: tick.String(), Value: int(tick.Unix())} }); err != nil {
				t.Error(err)
			}
		})
		var runs atomic.Int32
		var latest atomic.Int64
		startPool(t, qs[1], collections.Pool{}, func(_ context.Context, job *intJob) error {
			tick := int64(job.Entry().Value)
			if previous := latest.Swap(tick); previous != 0 && tick != previous+1 {
				t.Errorf("tick %d ran after tick %d", tick, previous)
			}
			if runs.Add(1) == 2 {
				net.CutOneWay(0, 1)
				time.AfterFunc(12*time.Second, func() { net.Reset(0, 1); net.Heal() })
			}
			return nil
		})
		net.WaitFor("20 jobs", func() bool { return qs[0].Status().Jobs.Completed >= 20 })
	})
}
