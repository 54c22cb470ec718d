package collections_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

type intSpec = collections.JobSpec[int, string, int]

// withJobs runs do with a queue on n simulated nodes, of which only node 0 votes.
func withJobs(t *testing.T, n int, do func(t *testing.T, net *testnet.Sim, qs []*jobQueue), opts ...collections.Option) {
	t.Helper()
	withSim(t, n, func(t *testing.T, net *testnet.Sim) {
		qs := []*jobQueue{openJobs(t, net.Node(0), opts...)}
		for _, node := range net.Nodes()[1:] {
			qs = append(qs, openJobs(t, node, append(slices.Clip(opts), collections.Observer())...))
		}
		for _, q := range qs {
			waitOnline(t, q)
		}
		do(t, net, qs)
	})
}

// mustEnqueue enqueues jobs and returns how many were not skipped.
func mustEnqueue(t *testing.T, q *jobQueue, jobs ...intSpec) int {
	t.Helper()
	return mustWrite[int](t)(q.Enqueue(t.Context(), jobs...)).Value
}

func numberedJobs(n int) (jobs []intSpec) {
	for i := range n {
		jobs = append(jobs, intSpec{Key: fmt.Sprintf("%05d", i), Value: i})
	}
	return jobs
}

func mustSetPolicy(t *testing.T, q *jobQueue, p collections.JobPolicy) {
	t.Helper()
	if _, err := q.SetPolicy(t.Context(), p); err != nil {
		t.Fatal(err)
	}
}

// checkJobs compares the result of jobStates after a strong read.
func checkJobs(t *testing.T, q *jobQueue, want string) {
	t.Helper()
	if err := q.Strong(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := jobStates(q); got != want {
		t.Errorf("the queue has %q, want %q", got, want)
	}
}

// startPool runs a pool until stop is called or the test finishes.
func startPool(t *testing.T, q *jobQueue, pool collections.Pool, handler func(context.Context, *intJob) error) (stop func()) {
	return startGoroutine(t, func(ctx context.Context) {
		if err := q.RunPool(ctx, pool, handler); err != nil {
			t.Errorf("RunPool: %v", err)
		}
	})
}

// runFor waits for d and returns nil, or returns the cause of ctx if it is done first.
func runFor(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func TestPoolRunsEachJobOnceWithinItsConcurrency(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		mustEnqueue(t, qs[0], numberedJobs(100)...)
		var mu sync.Mutex
		var runs [100]int
		running, peak := 0, 0
		startPool(t, qs[1], collections.Pool{Workers: 8}, func(ctx context.Context, job *intJob) error {
			mu.Lock()
			runs[job.Entry().Value]++
			running++
			peak = max(peak, running)
			mu.Unlock()
			time.Sleep(50 * time.Millisecond)
			mu.Lock()
			defer mu.Unlock()
			running--
			return nil
		})
		net.WaitFor("all jobs", func() bool { return qs[0].Status().Jobs.Completed == 100 })
		mu.Lock()
		defer mu.Unlock()
		if slices.Min(runs[:]) != 1 || slices.Max(runs[:]) != 1 || peak != 8 || qs[0].Len() != 0 {
			t.Errorf("runs per job: %v; peak concurrency %d; %d jobs left", runs, peak, qs[0].Len())
		}
	})
}

// syncBuffer is a log destination that is safe for concurrent use.
type syncBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

func TestPoolPanicFailsOnlyItsJob(t *testing.T) {
	t.Parallel()
	withSim(t, 0, func(t *testing.T, net *testnet.Sim) {
		var log syncBuffer
		q := openJobs(t, net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil)))))
		mustSetPolicy(t, q, collections.JobPolicy{MaxAttempts: 3})
		mustEnqueue(t, q, append(numberedJobs(7), intSpec{Key: "goexit"}, intSpec{Key: "poison"})...)
		var neighbors atomic.Int32
		startPool(t, q, collections.Pool{Workers: 8}, func(ctx context.Context, job *intJob) error {
			switch job.Entry().Key {
			case "poison":
				panic("nil map")
			case "goexit":
				runtime.Goexit()
			}
			neighbors.Add(1)
			return runFor(ctx, 5*time.Second)
		})
		net.WaitFor("two dead letters", func() bool { return q.Status().Jobs.Failed == 2 && q.Len() == 2 })
		checkJobs(t, q, "goexit failed 3, poison failed 3")
		for job := range q.FailedJobs() {
			if job.Entry.Key == "poison" && job.LastError != "panic: nil map" {
				t.Errorf("the last error is %q", job.LastError)
			}
		}
		if n := neighbors.Load(); n != 7 {
			t.Errorf("the 7 other jobs ran %d times", n)
		}
		net.WaitFor("the stack in the log", func() bool { return strings.Contains(log.String(), "TestPoolPanicFailsOnlyItsJob.func") })
	})
}

func TestPoolDrains(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		mustEnqueue(t, qs[0], intSpec{Key: "quick", Value: 5}, intSpec{Key: "slow", Value: 3600}, intSpec{Key: "later"})
		started, results := make(chan struct{}, 3), make(chan error, 3)
		stop := startPool(t, qs[1], collections.Pool{Workers: 2, Lease: time.Second, GracePeriod: 10 * time.Second},
			func(ctx context.Context, job *intJob) error {
				started <- struct{}{}
				err := runFor(ctx, time.Duration(job.Entry().Value)*time.Second)
				results <- err
				return err
			})
		<-started
		<-started
		start := time.Now()
		stop()
		if elapsed := time.Since(start); elapsed < 10*time.Second || elapsed > 11*time.Second {
			t.Errorf("the pool stopped after %v", elapsed)
		}
		if quick, slow := <-results, <-results; quick != nil || slow != collections.ErrPoolStopped || len(started) > 0 {
			t.Errorf("the handlers returned %v and %v, and %d more started", quick, slow, len(started))
		}
		checkJobs(t, qs[0], "slow ready 0, later ready 0") // an expired lease would have used an attempt
	})
}

func TestPoolTimeoutIsAFailedAttempt(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		mustSetPolicy(t, qs[0], collections.JobPolicy{MaxAttempts: 1})
		mustEnqueue(t, qs[0], intSpec{Key: "a"})
		startPool(t, qs[0], collections.Pool{Timeout: 2 * time.Second}, func(ctx context.Context, _ *intJob) error {
			return runFor(ctx, time.Hour)
		})
		net.WaitFor("the dead letter", func() bool { return qs[0].Status().Jobs.Failed == 1 })
		job := slices.Collect(qs[0].FailedJobs())[0]
		if ran := job.FailedAt.Sub(job.Enqueued); job.LastError != context.DeadlineExceeded.Error() || ran.Round(time.Second) != 2*time.Second {
			t.Errorf("the job failed after %v with %q", ran, job.LastError)
		}
	})
}

func TestSnoozeAndPermanentErrors(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		mustSetPolicy(t, qs[0], collections.JobPolicy{MaxAttempts: 3})
		mustWrite[int](t)(qs[0].Push(t.Context(), 0, "a", 0))
		var calls atomic.Int32
		start := time.Now()
		startPool(t, qs[0], collections.Pool{}, func(context.Context, *intJob) error {
			if calls.Add(1) <= 5 {
				return fmt.Errorf("rate limit: %w", collections.Snooze(time.Second))
			}
			return fmt.Errorf("charge: %w", collections.Permanent(errors.New("card expired")))
		})
		net.WaitFor("the dead letter", func() bool { return qs[0].Status().Jobs.Failed == 1 })
		checkJobs(t, qs[0], "a failed 1")
		if s := qs[0].Status().Jobs; calls.Load() != 6 || time.Since(start) < 5*time.Second || s.FailedAttempts != 1 || s.LastError != "charge: card expired" {
			t.Errorf("%d calls in %v: %+v", calls.Load(), time.Since(start), s)
		}
	})
}

// The policy is set on one node and applies to the workers of another node.
func TestBackoffGrowsAndHasJitter(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		mustSetPolicy(t, qs[0], collections.JobPolicy{MaxAttempts: 4, Backoff: time.Second, Multiplier: 3, MaxBackoff: 4 * time.Second})
		mustEnqueue(t, qs[0], numberedJobs(32)...)
		var mu sync.Mutex
		var starts [32][]time.Time
		startPool(t, qs[1], collections.Pool{Workers: 32}, func(_ context.Context, job *intJob) error {
			if want := fmt.Sprint("attempt ", job.Attempt()-1); job.Attempt() > 1 && job.LastError() != want {
				t.Errorf("the last error is %q, want %q", job.LastError(), want)
			}
			mu.Lock()
			defer mu.Unlock()
			starts[job.Entry().Value] = append(starts[job.Entry().Value], time.Now())
			return fmt.Errorf("attempt %d", job.Attempt())
		})
		net.WaitFor("all dead letters", func() bool { return qs[0].Status().Jobs.Failed == 32 })
		mu.Lock()
		defer mu.Unlock()
		for i, want := range []time.Duration{time.Second, 3 * time.Second, 4 * time.Second} {
			var delays []time.Duration
			for _, s := range starts {
				delays = append(delays, s[i+1].Sub(s[i]))
			}
			if low, high := slices.Min(delays), slices.Max(delays); low < want*74/100 || high > want*127/100 || high-low < want/4 {
				t.Errorf("retry %d came after %v to %v, want %v with 25%% jitter", i+1, low, high, want)
			}
		}
	})
}

// A handler that is slow to stop keeps its replacement waiting, even beyond its original lease.
func TestReplacementWaitsForTheOldHandler(t *testing.T) {
	t.Parallel()
	push := func(t *testing.T, q *jobQueue) { mustWrite[int](t)(q.Push(t.Context(), 0, "a", 2)) }
	for name, replace := range map[string]func(*testing.T, *jobQueue){
		"push":    push,
		"enqueue": func(t *testing.T, q *jobQueue) { mustEnqueue(t, q, intSpec{Key: "a", Value: 2}) },
		"remove":  func(t *testing.T, q *jobQueue) { mustWrite[int](t)(q.Remove(t.Context(), "a")); push(t, q) },
		"clear":   func(t *testing.T, q *jobQueue) { mustWrite[int](t)(q.Clear(t.Context())); push(t, q) },
		"retry":   func(t *testing.T, q *jobQueue) { push(t, q); mustWrite[int](t)(q.Retry(t.Context(), "a")) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withJobs(t, 2, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
				mustEnqueue(t, qs[0], intSpec{Key: "a", Value: 1})
				events := make(chan string, 8)
				handler := func(ctx context.Context, job *intJob) error {
					events <- fmt.Sprint("start ", job.Entry().Value)
					if job.Entry().Value == 1 {
						events <- fmt.Sprint(runFor(ctx, time.Hour))
						time.Sleep(5 * time.Second)
						events <- "return"
					}
					return nil
				}
				for _, q := range qs {
					startPool(t, q, collections.Pool{Workers: 2, Lease: 2 * time.Second}, handler)
				}
				<-events
				time.Sleep(600 * time.Millisecond) // shortly after a renewal
				start := time.Now()
				replace(t, qs[0])
				var got []string
				for range 3 {
					got = append(got, fmt.Sprint(<-events, " after ", time.Since(start).Truncate(200*time.Millisecond)))
				}
				if want := []string{collections.ErrLost.Error() + " after 0s", "return after 5s", "start 2 after 5s"}; !slices.Equal(got, want) {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		})
	}
}

func TestReplacementStartsWhenTheLeaseOfACrashedWorkerExpires(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		mustEnqueue(t, qs[0], intSpec{Key: "a", Value: 1})
		mustTake(t, qs[1], 5*time.Second)
		start := time.Now()
		net.Kill(1)
		mustEnqueue(t, qs[0], intSpec{Key: "a", Value: 2})
		if job := mustTake(t, qs[0], time.Second); job.Entry().Value != 2 || job.Attempt() != 1 || time.Since(start).Round(time.Second) != 5*time.Second {
			t.Errorf("took %v in attempt %d after %v", job.Entry(), job.Attempt(), time.Since(start))
		}
	})
}

func TestPoolCancelsARemovedJobPromptly(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		qs := serverAndWorkers(t, net)
		canceled := make(chan error, 1)
		startGoroutine(t, func(ctx context.Context) {
			_ = qs[1].RunPool(ctx, oneWorker(10*time.Minute), func(ctx context.Context, _ *intJob) error {
				canceled <- runFor(ctx, time.Hour)
				return ctx.Err()
			})
		})
		time.Sleep(time.Second)
		mustWrite[int](t)(qs[0].Remove(t.Context(), "a"))
		start := time.Now()
		if err := <-canceled; err != collections.ErrLost || time.Since(start) > 100*time.Millisecond {
			t.Errorf("the handler was canceled after %v with %v", time.Since(start), err)
		}
	})
}

// A handler that pushes its own key again is not canceled by that push.
func TestHandlerReplacesItsOwnJob(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		mustEnqueue(t, qs[0], intSpec{Key: "tick"})
		var runs atomic.Int32
		startPool(t, qs[1], collections.Pool{Workers: 2}, func(ctx context.Context, _ *intJob) error {
			time.Sleep(50 * time.Millisecond)
			_, err := qs[1].PushAfter(ctx, time.Second, 0, "tick", 0)
			if err = errors.Join(err, runFor(ctx, 50*time.Millisecond)); err != nil {
				t.Error(err)
			}
			runs.Add(1)
			return nil
		})
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if n := runs.Load(); n != 5 {
			t.Errorf("%d runs, want 5", n)
		}
	})
}

func TestPoolFailsWhenTheQueueIsClosed(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		mustEnqueue(t, qs[0], intSpec{Key: "a"})
		time.AfterFunc(time.Second, func() { qs[1].Close() })
		var cause error
		err := qs[1].RunPool(t.Context(), collections.Pool{Workers: 4}, func(ctx context.Context, _ *intJob) error {
			cause = runFor(ctx, time.Hour)
			return cause
		})
		if !errors.Is(err, collections.ErrClosed) || cause != collections.ErrLost {
			t.Errorf("RunPool returned %v, and the handler was canceled with %v", err, cause)
		}
		time.Sleep(time.Second)
		checkJobs(t, qs[0], "a ready 0")
	})
}

func TestInvalidJobConfigurations(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		q, ctx := qs[0], t.Context()
		pool := func(p collections.Pool) error {
			return q.RunPool(ctx, p, func(context.Context, *intJob) error { return nil })
		}
		policy := func(p collections.JobPolicy) error { _, err := q.SetPolicy(ctx, p); return err }
		periodic := func(p collections.Periodic) error {
			return q.RunPeriodic(ctx, p, func(time.Time) intSpec { return intSpec{} })
		}
		for want, err := range map[string]error{
			"Workers":      pool(collections.Pool{Workers: -1}),
			"lease":        pool(collections.Pool{Lease: 30}),
			"Timeout":      pool(collections.Pool{Timeout: -1}),
			"handler":      q.RunPool(ctx, collections.Pool{}, nil),
			"MaxAttempts":  policy(collections.JobPolicy{MaxAttempts: -1}),
			"Backoff: 5ns": policy(collections.JobPolicy{Backoff: 5}),
			"MaxBackoff":   policy(collections.JobPolicy{Backoff: time.Minute, MaxBackoff: time.Second}),
			"Multiplier":   policy(collections.JobPolicy{Multiplier: 0.5}),
			"Jitter":       policy(collections.JobPolicy{Jitter: 25}),
			"Name":         periodic(collections.Periodic{Name: " ", Schedule: collections.Every(time.Hour)}),
			"Schedule":     periodic(collections.Periodic{Name: "a"}),
			"interval":     periodic(collections.Periodic{Name: "a", Schedule: collections.Every(60)}),
		} {
			if !errors.Is(err, collections.ErrNotApplied) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error that names %s", err, want)
			}
		}
	})
}
