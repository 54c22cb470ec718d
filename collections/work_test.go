package collections_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

type intJob = collections.Job[int, string, int]

// serverAndWorkers opens the queue with node 0 as its only voter, and pushes the job "a".
func serverAndWorkers(t *testing.T, net *testnet.Sim, opts ...collections.Option) (all []*jobQueue) {
	t.Helper()
	all = append(all, openJobs(t, net.Node(0), opts...))
	for _, node := range net.Nodes()[1:] {
		all = append(all, openJobs(t, node, append(opts, collections.Observer())...))
	}
	o := mustWrite[int](t)(all[0].Push(t.Context(), 0, "a", 1))
	for _, q := range all {
		waitVersion(t, o.Version, q)
	}
	return all
}

// oneWorker returns a pool with one worker, whose handler is canceled as soon as the pool stops.
func oneWorker(lease time.Duration) collections.Pool {
	return collections.Pool{Lease: lease, GracePeriod: -1}
}

// startGoroutine runs f until stop is called or the test finishes. stop waits for f.
func startGoroutine(t *testing.T, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// A pool renews the lease for as long as it waits for the handler.
func TestPoolRenewsUntilHandlerReturns(t *testing.T) {
	t.Parallel()
	for name, begin := range map[string]func(ctx context.Context, stop func(), job *intJob){
		"after the context is canceled":          func(_ context.Context, stop func(), _ *intJob) { stop() },
		"after the handler has shortened it":     func(ctx context.Context, _ func(), job *intJob) { _ = job.Extend(ctx, 200*time.Millisecond) },
		"after the handler has made it infinite": func(ctx context.Context, _ func(), job *intJob) { _ = job.Extend(ctx, math.MaxInt64) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
				qs := serverAndWorkers(t, net)
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				_ = qs[1].RunPool(ctx, oneWorker(2*time.Second), func(ctx context.Context, job *intJob) error {
					defer stop()
					begin(ctx, stop, job)
					wait, cancel := context.WithTimeout(t.Context(), 5*time.Second)
					defer cancel()
					if _, err := qs[0].Take(wait, time.Second); err == nil || errors.Is(context.Cause(ctx), collections.ErrLost) {
						t.Errorf("another Take returned %v, and the handler's context has the cause %v", err, context.Cause(ctx))
					}
					return nil
				})
				if n := qs[1].Len(); n != 0 {
					t.Errorf("the queue has %s", jobStates(qs[1]))
				}
			})
		})
	}
}

// The context of a handler on a partitioned node is canceled before another worker gets the job, however slow the
// network was when the job was taken.
func TestHandlerIsCanceledBeforeNextAttempt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ delay, lease, extend time.Duration }{
		"fast network":              {time.Millisecond, 3 * time.Second, 0},
		"slow network":              {400 * time.Millisecond, 3 * time.Second, 0},
		"lease below the roundtrip": {100 * time.Millisecond, 100 * time.Millisecond, 0},
		"shortened lease":           {time.Millisecond, time.Minute, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
				qs := serverAndWorkers(t, net)
				net.SetLink(0, 1, testnet.Link{Delay: c.delay})
				started := make(chan context.Context, 1)
				startGoroutine(t, func(ctx context.Context) {
					_ = qs[1].RunPool(ctx, oneWorker(c.lease), func(ctx context.Context, job *intJob) error {
						if c.extend != 0 {
							_ = job.Extend(ctx, c.extend)
						}
						if ctx.Err() != nil {
							t.Error("the handler starts with a canceled context")
						}
						net.Isolate(1)
						started <- ctx
						<-ctx.Done()
						return ctx.Err()
					})
				})
				handler := <-started
				mustTake(t, qs[0], time.Minute)
				if cause := context.Cause(handler); !errors.Is(cause, collections.ErrLost) {
					t.Errorf("another worker has the job, and the first handler's context has the cause %v", cause)
				}
				net.Heal()
			})
		})
	}
}

// A job whose response arrives late or never is run once, as its first attempt.
func TestLostTakeUsesNoAttempt(t *testing.T) {
	t.Parallel()
	for _, outage := range []time.Duration{2 * time.Second, 30 * time.Second} {
		for _, stops := range []bool{false, true} {
			t.Run(fmt.Sprint(outage, " worker stops ", stops), func(t *testing.T) {
				t.Parallel()
				withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
					qs := serverAndWorkers(t, net)
					mustSetPolicy(t, qs[1], collections.JobPolicy{MaxAttempts: 1})
					var runs atomic.Int32
					work := func(q *jobQueue) (stop func()) {
						return startGoroutine(t, func(ctx context.Context) {
							_ = q.RunPool(ctx, oneWorker(time.Second), func(ctx context.Context, job *intJob) error {
								runs.Add(1)
								if job.Attempt() != 1 || ctx.Err() != nil {
									t.Errorf("attempt %d, context %v", job.Attempt(), ctx.Err())
								}
								return nil
							})
						})
					}
					net.CutOneWay(0, 1)
					stop := work(qs[1])
					time.Sleep(outage)
					if got := jobStates(qs[0]); got != "a failed 1" {
						t.Fatalf("during the outage the queue has %s", got)
					}
					if stops {
						stop()
						work(qs[0])
					}
					net.Heal()
					net.WaitFor("the job is done", func() bool { return qs[0].Len() == 0 })
					if runs.Load() != 1 {
						t.Errorf("%d runs", runs.Load())
					}
				})
			})
		}
	}
}

// When a node releases a job after a lost response, it keeps the jobs that its handles had already received.
func TestLostTakeKeepsOtherJobs(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		qs := serverAndWorkers(t, net)
		mustTake(t, openJobs(t, net.Node(1), collections.Observer()), time.Hour)
		mustWrite[int](t)(qs[1].Push(t.Context(), 0, "b", 1))
		net.CutOneWay(0, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if _, err := qs[1].Take(ctx, time.Hour); !errors.Is(err, collections.ErrNotApplied) || jobStates(qs[0]) != "a taken 1, b taken 1" {
			t.Fatalf("Take returned %v, and the queue has %s", err, jobStates(qs[0]))
		}
		net.Heal()
		net.WaitFor("b is ready again", func() bool { return jobStates(qs[0]) == "a taken 1, b ready 0" })
	})
}

// color is a value whose decoder knows only some of the values that its encoder writes.
type color struct{ name string }

func (c color) MarshalBinary() ([]byte, error) { return []byte(c.name), nil }

func (c *color) UnmarshalBinary(b []byte) error {
	c.name = string(b)
	if c.name != "red" {
		return errors.New("unknown color")
	}
	return nil
}

// workUntilLast runs jobs until the job with the key "last" has run, and returns their keys.
func workUntilLast[V any](t *testing.T, q *collections.PriorityQueue[int, string, V]) (keys []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	err := q.RunPool(ctx, oneWorker(time.Minute), func(_ context.Context, job *collections.Job[int, string, V]) error {
		keys = append(keys, job.Entry().Key)
		if job.Entry().Key == "last" {
			cancel()
		}
		return nil
	})
	if err != nil || !errors.Is(ctx.Err(), context.Canceled) {
		t.Errorf("RunPool returned after %q: %v", keys, err)
	}
	return keys
}

// A worker skips jobs that its type cannot hold and runs the jobs behind them. The skipped jobs keep their order and
// attempts, and cause no writes while no other job is waiting.
func TestPoolSkipsUnreadableJobs(t *testing.T) {
	t.Parallel()
	type narrow = int16
	type wide = int
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		old := mustOpen[*collections.PriorityQueue[int, string, narrow]](t)(collections.NewPriorityQueue[int, string, narrow](net.Node(0), "jobs"))
		must(old.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 1}))
		mustWrite[narrow](t)(old.Push(ctx, 0, "first", 1))
		next := mustOpen[*collections.PriorityQueue[int, string, wide]](t)(collections.NewPriorityQueue[int, string, wide](net.Node(1), "jobs"))
		var large []collections.Entry[int, string, wide]
		for i := range 300 { // more than maxClaimBatch
			large = append(large, collections.Entry[int, string, wide]{Key: fmt.Sprint(i), Value: 70_000})
		}
		mustWrite[int](t)(next.PushAll(ctx, large...))
		mustWrite[wide](t)(next.Push(ctx, 0, "last", 2))
		if got := workUntilLast(t, old); !slices.Equal(got, []string{"first", "last"}) {
			t.Errorf("the old worker ran %q", got)
		}
		before := old.Version()
		wait, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		if _, err := old.Take(wait, time.Second); !errors.Is(err, context.DeadlineExceeded) || old.Version() != before {
			t.Errorf("with only unreadable jobs, Take made %d writes and returned %v", old.Version()-before, err)
		}
		if job, err := next.Take(ctx, time.Second); err != nil || job.Entry().Key != "0" || job.Attempt() != 1 {
			t.Errorf("the new worker got %+v: %v", job, err)
		}
	})
}

// A job that the value's own decoder rejects does not reach the handler as a zero value.
func TestPoolSkipsUndecodableJobs(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		q := mustOpen[*collections.PriorityQueue[int, string, color]](t)(collections.NewPriorityQueue[int, string, color](net.Node(0), "jobs"))
		other := must(collections.NewPriorityQueue[collections.JSON, collections.JSON, collections.JSON](net.Node(0), "jobs"))
		must(other.Push(t.Context(), "0", `"new"`, `"base64:dGVhbA=="`)) // teal, which q refuses to write
		mustWrite[color](t)(q.Push(t.Context(), 0, "last", color{"red"}))
		if got := workUntilLast(t, q); !slices.Equal(got, []string{"last"}) || q.Len() != 1 {
			t.Errorf("the worker ran %q, and %d jobs are left", got, q.Len())
		}
	})
}
