package collections_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

type jobQueue = collections.PriorityQueue[int, string, int]

func openJobs(t *testing.T, node *mosaik.Network, opts ...collections.Option) *jobQueue {
	t.Helper()
	return mustOpen[*jobQueue](t)(collections.NewPriorityQueue[int, string, int](node, "jobs", opts...))
}

// openAllJobs opens the queue on all nodes, with ExpectMembers set to their number.
func openAllJobs(t *testing.T, net *testnet.Net) (all []*jobQueue) {
	t.Helper()
	for _, node := range net.Nodes() {
		q, err := collections.NewPriorityQueue[int, string, int](node, "jobs", collections.ExpectMembers(net.Len()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { q.Close() })
		all = append(all, q)
	}
	for _, q := range all {
		waitOnline(t, q)
	}
	return all
}

// mustTake claims a job that is ready or becomes ready within a minute.
func mustTake(t *testing.T, q *jobQueue, lease time.Duration) *collections.Job[int, string, int] {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	job, err := q.Take(ctx, lease)
	if err != nil {
		t.Fatal(err)
	}
	return job
}

// checkNoJob fails the test if a job can be claimed.
func checkNoJob(t *testing.T, q *jobQueue) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if job, err := q.Take(ctx, time.Second); !errors.Is(err, collections.ErrNotApplied) || !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("took %+v: %v", job, err)
	}
}

// jobStates formats the key, state and attempts of each job.
func jobStates(q *jobQueue) string {
	var out []string
	for j := range q.Jobs() {
		out = append(out, fmt.Sprint(j.Entry.Key, " ", j.State, " ", j.Attempts))
	}
	return strings.Join(out, ", ")
}

// While no worker fails, each job runs once and in priority order, however many workers are waiting.
func TestJobsAreDoneOnce(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		var mu sync.Mutex
		processed := make(map[string]int)
		var order []int
		ctx, cancel := context.WithCancel(t.Context())
		var workers sync.WaitGroup
		var first *jobQueue
		for i := range 3 {
			q := openJobs(t, net.Node(i))
			if i == 0 {
				first = q
			}
			for range 4 {
				workers.Go(func() {
					err := q.RunPool(ctx, oneWorker(3*time.Second), func(_ context.Context, job *collections.Job[int, string, int]) error {
						mu.Lock()
						processed[job.Entry().Key]++
						order = append(order, job.Entry().Priority)
						mu.Unlock()
						time.Sleep(10 * time.Second) // more than three leases
						return nil
					})
					if err != nil {
						t.Error(err)
					}
				})
			}
		}
		var entries []collections.Entry[int, string, int]
		for i := range 36 {
			entries = append(entries, collections.Entry[int, string, int]{Priority: i / 12, Key: fmt.Sprint(i), Value: i})
		}
		mustWrite[int](t)(first.PushAll(t.Context(), entries...))
		net.WaitFor("all jobs are done", func() bool { return first.Len() == 0 })
		cancel()
		workers.Wait()
		if len(processed) != 36 || slices.Max(slices.Collect(maps.Values(processed))) != 1 {
			t.Errorf("runs per job: %v", processed)
		}
		if !slices.IsSortedFunc(order, func(a, b int) int { return b - a }) {
			t.Errorf("priorities ran in the order %v", order)
		}
	})
}

// The job of a crashed worker becomes ready when its lease expires. A worker that closes the queue releases its jobs
// immediately, and that attempt does not count.
func TestJobIsReadyAfterWorkerFails(t *testing.T) {
	t.Parallel()
	withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
		qs := openAllJobs(t, net.Net)
		mustWrite[int](t)(qs[0].Push(t.Context(), 1, "a", 1))
		start := time.Now()
		mustTake(t, qs[3], 20*time.Second)
		net.Kill(3)
		job := mustTake(t, qs[1], 20*time.Second)
		if waited := time.Since(start); job.Attempt() != 2 || waited < 20*time.Second || waited > 22*time.Second {
			t.Errorf("attempt %d after %v", job.Attempt(), waited)
		}
		start = time.Now()
		if err := qs[1].Close(); err != nil {
			t.Fatal(err)
		}
		if job := mustTake(t, qs[0], time.Minute); job.Attempt() != 2 || time.Since(start) > 5*time.Second {
			t.Errorf("attempt %d, %v after the queue was closed", job.Attempt(), time.Since(start))
		}
	})
}

// A graceful shutdown releases the node's jobs immediately, including jobs whose claim is in flight. This test
// uses sockets, so that the default tier covers collections on the real transport.
func TestShutdownReleasesJobs(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for seconds")
	t.Parallel()
	net := testnet.Loopback(t, 3)
	net.DiscoverAll(t.Context())
	qs := openAllJobs(t, net)
	const jobs = 20
	var wg sync.WaitGroup
	for range 2 * jobs {
		wg.Go(func() {
			if _, err := qs[0].Take(t.Context(), time.Hour); err != nil && !errors.Is(err, collections.ErrClosed) {
				t.Error(err)
			}
		})
	}
	for i := range jobs {
		mustWrite[int](t)(qs[1].Push(t.Context(), 1, fmt.Sprint(i), i))
	}
	net.Close(0)
	wg.Wait()
	for range jobs {
		mustTake(t, qs[2], time.Hour)
	}
}

// A worker can extend, complete or release a job until another worker claims it, even after its lease has expired.
func TestJobSettlement(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		q, other := openJobs(t, net.Node(0)), openJobs(t, net.Node(1))
		mustSetPolicy(t, q, collections.JobPolicy{MaxAttempts: 3})
		ctx := t.Context()
		mustWrite[int](t)(q.Push(ctx, 1, "a", 1))
		if _, err := q.Take(ctx, time.Millisecond); !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("a lease of a millisecond: %v", err)
		}

		late := mustTake(t, q, time.Second)
		checkNoJob(t, other)
		if err := late.Extend(ctx, 10*time.Second); err != nil {
			t.Error(err)
		}
		time.Sleep(5 * time.Second)
		checkNoJob(t, other)
		time.Sleep(6 * time.Second) // the lease has expired, but can still be extended
		if err := late.Extend(ctx, time.Second); err != nil {
			t.Error(err)
		}
		job := mustTake(t, other, time.Minute)
		for what, err := range map[string]error{"extend": late.Extend(ctx, time.Second), "done": late.Done(ctx)} {
			if !errors.Is(err, collections.ErrLost) || !errors.Is(err, collections.ErrNotApplied) {
				t.Errorf("%s by a worker that was too slow: %v", what, err)
			}
		}
		if err := job.Return(ctx, 30*time.Second); err != nil {
			t.Error(err)
		}
		if err := job.Done(ctx); !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("done after return: %v", err)
		}
		checkNoJob(t, q)
		start := time.Now()
		job = mustTake(t, q, time.Second)
		if job.Attempt() != 3 || time.Since(start) < 29*time.Second {
			t.Errorf("attempt %d after %v", job.Attempt(), time.Since(start))
		}
		time.Sleep(2 * time.Second)
		checkNoJob(t, other)
		if got := jobStates(q); got != "a failed 3" {
			t.Errorf("after three attempts: %s", got)
		}
		if err := job.Done(ctx); err != nil { // the lease has expired, but no other worker has claimed the job
			t.Errorf("done after the lease: %v", err)
		}
		if err := job.Done(ctx); err != nil || q.Len() != 0 {
			t.Errorf("done again: %v, %d left", err, q.Len())
		}

		mustWrite[int](t)(q.Push(ctx, 1, "b", 1))
		for range 3 {
			if err := mustTake(t, q, time.Second).Return(ctx, 0); err != nil {
				t.Error(err)
			}
		}
		checkNoJob(t, q)
		if o := mustWrite[int](t)(q.Retry(ctx, "b")); !o.OK {
			t.Error("Retry did not find the failed job")
		}
		job = mustTake(t, other, time.Minute)
		mustWrite[int](t)(q.Push(ctx, 1, "b", 2)) // a new job
		if err := job.Done(ctx); job.Attempt() != 1 || !errors.Is(err, collections.ErrLost) {
			t.Errorf("attempt %d, the job was replaced: %v", job.Attempt(), err)
		}
		if got := jobStates(q); got != "b ready 0" {
			t.Error(got)
		}
	})
}

// A delayed job is visible to reads, and workers get it when it is due. PopMin and PopMax skip delayed and taken jobs.
func TestDelayedJobBecomesReady(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		q, other := openJobs(t, net.Node(0)), openJobs(t, net.Node(1))
		ctx := t.Context()
		mustWrite[int](t)(q.PushAfter(ctx, time.Minute/2, 9, "later", 1))
		mustWrite[int](t)(q.PushAfter(ctx, -time.Minute, 5, "now", 1))
		mustWrite[int](t)(q.Push(ctx, 1, "last", 1))
		if got := jobStates(q); got != "later delayed 0, now ready 0, last ready 0" {
			t.Error(got)
		}
		if max, _ := q.Max(); max.Key != "later" || !q.Has("later") || q.Len() != 3 {
			t.Errorf("reads show %+v of %d", max, q.Len())
		}
		start := time.Now()
		now := mustTake(t, other, time.Hour)
		if o := mustWrite[collections.Entry[int, string, int]](t)(q.PopMax(ctx)); now.Entry().Key != "now" || o.Value.Key != "last" {
			t.Errorf("took %q, popped %q", now.Entry().Key, o.Value.Key)
		}
		if o := mustWrite[collections.Entry[int, string, int]](t)(q.PopMin(ctx)); o.OK {
			t.Errorf("popped %+v", o.Value)
		}
		if job := mustTake(t, q, time.Second); job.Entry().Key != "later" || time.Since(start) < 29*time.Second || time.Since(start) > 31*time.Second {
			t.Errorf("took %q after %v", job.Entry().Key, time.Since(start))
		}
	})
}

// A transaction completes a job atomically with its other writes.
func TestJobInTransaction(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		q, other := openJobs(t, net.Node(0)), openJobs(t, net.Node(1))
		ctx := t.Context()
		mustWrite[int](t)(q.Push(ctx, 1, "a", 1))
		next := func(job *collections.Job[int, string, int], key string) error {
			_, err := q.Tx(ctx, func(ctx context.Context, tx *jobQueue) error {
				if _, err := tx.Push(ctx, 1, key, 1); err != nil {
					return err
				}
				return job.Done(ctx)
			})
			return err
		}
		late := mustTake(t, q, time.Second)
		job := mustTake(t, other, time.Hour)
		if err := next(late, "b"); !errors.Is(err, collections.ErrLost) || !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("a transaction with a job that another worker has: %v", err)
		}
		if got := jobStates(q); got != "a taken 2" {
			t.Errorf("after an aborted transaction: %s", got)
		}
		if err := job.Return(ctx, 0); err != nil {
			t.Fatal(err)
		}
		if err := next(mustTake(t, q, time.Hour), "b"); err != nil {
			t.Error(err)
		}
		if got := jobStates(q); got != "b ready 0" {
			t.Errorf("after the transaction: %s", got)
		}
		_, err := q.Tx(ctx, func(ctx context.Context, tx *jobQueue) error {
			_, err := tx.Take(ctx, time.Second)
			return err
		})
		if !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("take within a transaction: %v", err)
		}
	})
}

// A pool retries a failed job with backoff, and cancels the handler of a lost job.
func TestPoolRetriesWithBackoff(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		qs := openAllJobs(t, net.Net)
		mustWrite[int](t)(qs[0].Push(t.Context(), 1, "a", 1))
		mustSetPolicy(t, qs[0], collections.JobPolicy{Jitter: -1})
		ctx, cancel := context.WithCancel(t.Context())
		start := time.Now()
		var tries []time.Duration
		err := qs[0].RunPool(ctx, oneWorker(time.Second), func(ctx context.Context, job *collections.Job[int, string, int]) error {
			tries = append(tries, time.Since(start).Round(time.Second))
			if job.Attempt() == 4 {
				cancel()
				<-ctx.Done()
				return ctx.Err()
			}
			return errors.New("handler failed")
		})
		if want := []time.Duration{0, 1 * time.Second, 3 * time.Second, 7 * time.Second}; err != nil || !slices.Equal(tries, want) {
			t.Errorf("tried after %v, want %v: %v", tries, want, err)
		}
		if got := jobStates(qs[0]); got != "a ready 3" {
			t.Errorf("after a worker was stopped: %s", got)
		}

		leader := net.IndexOf(qs[0].Status().Group.Leader)
		ctx, cancel = context.WithCancel(t.Context())
		defer cancel()
		err = qs[(leader+1)%3].RunPool(ctx, oneWorker(5*time.Second), func(ctx context.Context, _ *collections.Job[int, string, int]) error {
			start := time.Now()
			net.Isolate((leader + 1) % 3)
			<-ctx.Done()
			if took := time.Since(start); !errors.Is(context.Cause(ctx), collections.ErrLost) || took > 5*time.Second {
				t.Errorf("on a partitioned node, the handler was canceled after %v: %v", took, context.Cause(ctx))
			}
			cancel()
			return ctx.Err()
		})
		if err != nil {
			t.Error(err)
		}
		mustTake(t, qs[leader], time.Second)
	})
}
