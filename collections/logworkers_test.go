package collections_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

type (
	paymentJob     = collections.LogJob[payment]
	paymentWorkers = collections.Workers[payment]
)

// runWorkers runs a pool until the returned function is called.
func runWorkers(t *testing.T, w *paymentWorkers, pool collections.Pool, handler func(context.Context, *paymentJob) error) (stop func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- w.RunPool(ctx, pool, handler) }()
	stop = sync.OnceValue(func() error {
		cancel()
		return <-result
	})
	t.Cleanup(func() { stop() })
	return stop
}

func takeOffset(t *testing.T, w *paymentWorkers, want uint64) *paymentJob {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	job, err := w.Take(ctx, time.Hour)
	if err != nil {
		t.Fatalf("Take of offset %d: %v", want, err)
	}
	if item := job.Item(); item.Offset != want {
		t.Fatalf("Take returned offset %d, want %d", item.Offset, want)
	}
	return job
}

func checkNoItem(t *testing.T, w *paymentWorkers) {
	t.Helper()
	if leased, ok, err := w.TakeLease(t.Context(), time.Second, 0); ok || err != nil {
		t.Fatalf("TakeLease returned offset %d, %v, want nothing", leased.Item.Offset, err)
	}
}

func appendAccounts(t *testing.T, l paymentLog, accounts string) {
	t.Helper()
	for _, account := range accounts {
		must(l.Append(t.Context(), payment{Account: string(account)}))
	}
}

func workersInfo(t *testing.T, l paymentLog) collections.WorkersInfo {
	return must(l.Info(t.Context())).Workers[0]
}

// Three pools share the items while handlers fail, a worker crashes and the leader fails.
func TestWorkersKeepOrderPerKey(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withLog(t, func(t *testing.T, c *logCluster) {
		const accounts, perAccount = 8, 25
		logs := []paymentLog{c.add(), c.add(), c.add()}
		checkNoError(t, logs[0].Workers("settle", collections.OrderBy("Account")).SetPolicy(t.Context(), collections.JobPolicy{Backoff: 10 * time.Millisecond}))
		var mu sync.Mutex
		settled, running := make(map[string]int), make(map[string]bool)
		var handled [3]atomic.Int64
		for i, l := range logs {
			runWorkers(t, l.Workers("settle"), collections.Pool{Workers: 2, Lease: 5 * time.Second}, func(ctx context.Context, job *paymentJob) error {
				e := job.Item().Value
				mu.Lock()
				if last := settled[e.Account]; running[e.Account] || e.N != last+1 && e.N != last { // a crash repeats the last item
					t.Errorf("%v runs after item %d, or concurrently", e, last)
				}
				running[e.Account] = true
				mu.Unlock()
				time.Sleep(rand.N(100 * time.Millisecond))
				mu.Lock()
				defer mu.Unlock()
				running[e.Account] = false
				if job.Attempt() == 1 && e.N%7 == 0 {
					return errors.New("busy")
				}
				handled[i].Add(1)
				settled[e.Account] = e.N
				return nil
			})
		}
		for n := 1; n <= perAccount; n++ {
			var batch []payment
			for account := range accounts {
				batch = append(batch, payment{Account: fmt.Sprint(account), N: n, Pad: strings.Repeat("x", 1000)})
			}
			must(logs[0].Append(t.Context(), batch...))
		}
		c.WaitFor("the third pool to work", func() bool { return handled[2].Load() > 5 })
		c.PowerOff(5)
		c.Kill(c.leader())
		c.WaitFor("all items to be completed", func() bool {
			info, err := logs[0].Info(t.Context())
			return err == nil && info.Workers[0].Lag == 0
		})
		if info := workersInfo(t, logs[0]); info.Jobs.Completed != accounts*perAccount || info.OrderBy != "Account" || handled[1].Load() == 0 {
			t.Errorf("the group is %+v, and the second pool handled %d items", info, handled[1].Load())
		}
	}, collections.KeepBytes(512<<10))
}

func TestWorkersOnlyOneKeyWaits(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		w := l.Workers("settle", collections.OrderBy("Account"))
		checkNoError(t, w.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 2}))
		appendAccounts(t, l, "aaab")
		poison := takeOffset(t, w, 1)
		checkNoError(t, takeOffset(t, w, 4).Done(ctx))
		checkNoError(t, poison.Fail(ctx, errors.New("no funds")))
		checkNoItem(t, w) // the backoff blocks the key
		poison = takeOffset(t, w, 1)
		if poison.Attempt() != 2 || poison.LastError() != "no funds" {
			t.Errorf("attempt %d follows %q", poison.Attempt(), poison.LastError())
		}
		checkNoError(t, poison.Fail(ctx, errors.New("still no funds")))
		second := takeOffset(t, w, 2)
		var failed []string
		for f, err := range w.FailedJobs(ctx) {
			failed = append(failed, fmt.Sprintln(f.Item.Offset, f.Item.Value.Account, f.Attempts, f.LastError, f.Unavailable, err))
		}
		if got := strings.Join(failed, ""); got != "1 a 2 still no funds <nil> <nil>\n" {
			t.Errorf("the dead letters are %q", got)
		}
		if n := must(w.RetryFailed(ctx)); n != 1 {
			t.Errorf("RetryFailed returned %d", n)
		}
		checkNoItem(t, w) // the dead letter waits for the running item
		checkNoError(t, second.Done(ctx))
		checkNoError(t, takeOffset(t, w, 1).Fail(ctx, collections.Permanent(errors.New("closed"))))
		checkNoError(t, takeOffset(t, w, 3).Done(ctx))
		if n, info := must(w.PurgeFailed(ctx)), workersInfo(t, l); n != 1 || info.Lag != 0 || info.Offset != 5 || info.Policy.MaxAttempts != 2 {
			t.Errorf("PurgeFailed returned %d, and the group is %+v", n, info)
		}

		for name, field := range map[string]string{"settle": "N", "typo": "account", "nested": "Account.ID"} {
			_, _, err := l.Workers(name, collections.OrderBy(field)).TakeLease(ctx, time.Second, 0)
			checkNotApplied(t, "ordering "+name+" by "+field, err)
		}
	})
}

func TestWorkersDrainSeekAndDelete(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		appendAccounts(t, l, "abc")
		var started atomic.Int64
		stop := runWorkers(t, l.Workers("w", collections.StartAt(collections.AtOffset(2))), collections.Pool{Workers: 4, Lease: time.Second, GracePeriod: 5 * time.Second},
			func(ctx context.Context, job *paymentJob) error {
				started.Add(1)
				if job.Item().Offset == 2 {
					return runFor(ctx, 3*time.Second) // longer than the lease
				}
				return runFor(ctx, time.Hour)
			})
		c.WaitFor("two handlers", func() bool { return started.Load() == 2 })
		checkNoError(t, stop())
		w := l.Workers("w")
		if job := takeOffset(t, w, 3); job.Attempt() != 1 {
			t.Errorf("the interrupted item has attempt %d", job.Attempt())
		}
		checkNoError(t, l.Close()) // releases the job

		w = c.voters[0].Workers("w")
		job := takeOffset(t, w, 3)
		checkNoError(t, w.Seek(ctx, collections.Oldest()))
		checkLost(t, "a job from before Seek", job.Done(ctx))
		takeOffset(t, w, 1)
		checkNoError(t, w.Seek(ctx, collections.Next()))
		time.AfterFunc(time.Second, func() { must(c.voters[1].Workers("w").Delete(ctx)) })
		checkLost(t, "the pool of a deleted group", w.RunPool(ctx, collections.Pool{}, func(context.Context, *paymentJob) error { return nil }))
		takeOffset(t, w, 1)
	})
}

func TestWorkersReportLostItems(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		w := l.Workers("w", collections.OrderBy("Account"))
		appendAccounts(t, l, "abbb")
		checkNoError(t, takeOffset(t, w, 1).Fail(ctx, collections.Permanent(errors.New("poison"))))
		checkNoError(t, takeOffset(t, w, 2).Return(ctx, 0))
		appendAccounts(t, l, "c")
		time.Sleep(11 * time.Second)
		appendAccounts(t, l, "d")
		err := w.RunPool(ctx, collections.Pool{Workers: 1}, func(context.Context, *paymentJob) error { return nil })
		if loss, ok := errors.AsType[*collections.TrimmedError](err); !ok || loss.Lost != 4 || loss.Oldest != 6 {
			t.Errorf("RunPool returned %v", err)
		}
		checkNoError(t, takeOffset(t, w, 6).Done(ctx))
		for f := range w.FailedJobs(ctx) {
			if !errors.Is(f.Unavailable, collections.ErrTrimmed) {
				t.Errorf("the dead letter is %+v", f)
			}
		}

		appendAccounts(t, l, "ef")
		time.Sleep(11 * time.Second)
		appendAccounts(t, l, "g")
		var lost, handled atomic.Uint64
		tolerant := l.Workers("w", collections.OnTrimmed(func(e *collections.TrimmedError) { lost.Add(e.Lost) }))
		runWorkers(t, tolerant, collections.Pool{}, func(_ context.Context, job *paymentJob) error {
			handled.Store(job.Item().Offset)
			return nil
		})
		c.WaitFor("the pool to continue", func() bool { return handled.Load() == 9 })
		if info := workersInfo(t, l); lost.Load() != 2 || info.Lost != 6 || info.Jobs.Failed != 1 {
			t.Errorf("OnTrimmed counted %d items, and the group is %+v", lost.Load(), info)
		}
	}, collections.KeepFor(10*time.Second))
}

func TestWorkersLeaseWorksOnAnyNode(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		take := func(ctx context.Context, l paymentLog, wait time.Duration) collections.LeasedItem[payment] {
			leased, _, err := l.Workers("w").TakeLease(ctx, time.Minute, wait)
			checkNoError(t, err)
			return leased
		}
		keyed := collections.WithIdempotencyKey(ctx, "request 1")
		if leased := take(keyed, l, 7*time.Second); leased.Token != "" {
			t.Errorf("an empty log returned %+v", leased)
		}
		time.AfterFunc(time.Second, func() { appendAccounts(t, c.voters[0], "a") })
		leased := take(keyed, l, time.Minute)
		if again := take(keyed, c.voters[1], 0); leased.Item.Value.Account != "a" || again != leased {
			t.Errorf("the lease is %+v, and its repetition %+v", leased, again)
		}
		here, there := l.Workers("w"), c.voters[2].Workers("w")
		checkLost(t, "a token of another group", l.Workers("other").CompleteLease(ctx, leased.Token))
		checkNoError(t, there.ExtendLease(ctx, leased.Token, time.Hour))
		checkNoError(t, here.FailLease(ctx, leased.Token, errors.New("busy")))
		checkLost(t, "a settled lease", there.CompleteLease(ctx, leased.Token))
		leased = take(ctx, l, time.Minute)
		if leased.Attempt != 2 || leased.LastError != "busy" {
			t.Errorf("the second lease is %+v", leased)
		}
		checkNoError(t, here.CompleteLease(ctx, leased.Token))
		checkNoItem(t, there)
	})
}
