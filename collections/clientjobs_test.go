package collections_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

func startClientPool(t *testing.T, c *jobClient, pool collections.Pool, handler func(context.Context, *intJob) error) (stop func()) {
	return startGoroutine(t, func(ctx context.Context) {
		if err := c.RunPool(ctx, pool, handler); err != nil {
			t.Errorf("RunPool: %v", err)
		}
	})
}

// Each job runs once, in its first attempt, although the pool's member fails.
func TestClientPoolSurvivesItsMember(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"kill", "freeze", "no answer"} {
		t.Run(name, func(t *testing.T) {
			withSlowLinks(t, func(t *testing.T, net *testnet.Sim) {
				const n = 100
				openMembers(t, net, collections.NewPriorityQueue[int, string, int])
				c := mustConnect[*jobClient](t)(collections.NewPriorityQueueClient[int, string, int](net.Node(3), "m"))
				var runs [n]atomic.Int32
				startClientPool(t, c, collections.Pool{Workers: 8, Lease: 10 * time.Second}, func(ctx context.Context, j *intJob) error {
					runs[j.Entry().Value].Add(int32(j.Attempt()))
					return runFor(ctx, time.Duration(j.Entry().Value%5)*40*time.Millisecond)
				})
				mustWrite[int](t)(c.Enqueue(t.Context(), numberedJobs(n)...))
				time.Sleep(500 * time.Millisecond)
				defer memberFaults[name](net, memberOf(net, c))()
				for must(c.Len(t.Context())) > 0 {
					time.Sleep(500 * time.Millisecond)
				}
				for i := range runs {
					expect(t, "1")(runs[i].Load())
				}
			})
		})
	}
}

func TestClientPoolRetriesSupersedesAndDrains(t *testing.T) {
	t.Parallel()
	localAndRemote(t, func(t *testing.T, member, client *mosaik.Network) {
		ctx, q := t.Context(), openJobs(t, member)
		c := connectJobs(t, client)
		must(c.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 2}))
		events := make(chan string, 16)
		stop := startClientPool(t, c, collections.Pool{Lease: time.Minute, GracePeriod: time.Second}, func(ctx context.Context, j *intJob) error {
			if j.Entry().Key == "bad" {
				events <- fmt.Sprint(j.Attempt(), j.LastError())
				return errors.New(" broken")
			}
			start := time.Now()
			<-ctx.Done()
			events <- fmt.Sprint(j.Entry().Value, " ", time.Since(start).Round(time.Second), " ", context.Cause(ctx))
			return ctx.Err()
		})
		mustEnqueue(t, q, intSpec{Key: "bad"})
		expect(t, "1 2 broken")(<-events, <-events)
		for value := range 2 {
			mustEnqueue(t, q, intSpec{Key: "long", Value: value})
			time.Sleep(2 * time.Second)
		}
		expect(t, fmt.Sprint("0 2s ", collections.ErrLost))(<-events)
		stop()
		expect(t, fmt.Sprint("1 3s ", collections.ErrPoolStopped))(<-events)
		stats := q.Status().Jobs
		expect(t, "1 1")(stats.Failed, stats.Ready)

		must(c.Take(ctx, time.Hour))
		checkNoError(t, c.Close())
		expect(t, "1")(q.Status().Jobs.Ready)
	})
}

func TestClientRunsPeriodicJobs(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		q := openJobs(t, net.Node(0))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		periodic := collections.Periodic{Name: "p", Schedule: collections.Every(time.Minute)}
		c := connectJobs(t, net.Node(1))
		checkNoError(t, c.RunPeriodic(ctx, periodic, func(tick time.Time) intSpec { return intSpec{Key: tick.String()} }))
		expect(t, "10")(q.Len())
	})
}

func TestTakeLease(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		ctx, q := t.Context(), openJobs(t, net.Node(0), collections.Bounded(2))
		a, b := connectJobs(t, net.Node(0), passive), connectJobs(t, net.Node(1), passive)
		mustWrite[int](t)(a.Clear(ctx))
		idle := q.Version()
		for _, wait := range []time.Duration{0, time.Second} {
			_, ok, err := b.TakeLease(ctx, time.Minute, wait)
			expect(t, fmt.Sprint(false, idle))(ok, q.Version(), err)
		}

		time.AfterFunc(time.Second, func() { a.Push(ctx, 0, "x", 1) })
		c := connectJobs(t, net.Node(2), passive)
		job, ok, err := c.TakeLease(ctx, time.Minute, time.Minute)
		expect(t, "{0 x 1} 1 true")(job.Entry, job.Attempt, ok, err)
		net.Close(2)
		for i, key := range []string{"y", "z"} { // the full queue must not evict the taken job
			mustWrite[int](t)(b.PushIf(ctx, nil, 0, 1+i, key, 0))
		}
		checkForgeriesFail(t, job.Token, func(token collections.LeaseToken) error { return b.CompleteLease(ctx, token) })
		checkNoError(t, b.ExtendLease(ctx, job.Token, time.Hour))
		checkNoError(t, a.FailLease(ctx, job.Token, collections.Snooze(time.Hour)))
		checkLost(t, "a second settlement", q.CompleteLease(ctx, job.Token))
		expect(t, "2 true false")(q.Len(), q.Has("x"), q.Has("y"))

		take, done := collections.WithIdempotencyKey(ctx, "take"), collections.WithIdempotencyKey(ctx, "done")
		first, _, _ := a.TakeLease(take, 2*time.Second, 0)
		time.Sleep(time.Second)
		again, ok, err := b.TakeLease(take, 2*time.Second, time.Minute)
		expect(t, "z true true")(again.Entry.Key, again == first, ok, err)
		time.Sleep(1500 * time.Millisecond)
		expect(t, "1")(q.Status().Jobs.Taken)
		checkNoError(t, errors.Join(a.CompleteLease(done, first.Token), b.CompleteLease(done, first.Token)))
		_, _, err = b.TakeLease(take, time.Second, 0)
		checkLost(t, "a repetition after the completion", err)
	})
}

// Idle workers are served in order, and only one of them sends a command for a job.
func TestIdleClientsDoNotCompeteForAJob(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		const n = 20
		net.SetLinks(testnet.Link{Delay: 5 * time.Millisecond})
		ctx, q := t.Context(), openJobs(t, net.Node(0))
		c := connectJobs(t, net.Node(1), passive)
		before := mustWrite[int](t)(c.Clear(ctx)).Version
		var workers sync.WaitGroup
		for i := range n {
			workers.Go(func() {
				job, _, err := c.TakeLease(ctx, time.Hour, time.Minute)
				expect(t, fmt.Sprint(i))(job.Entry.Value, err)
			})
			time.Sleep(50 * time.Millisecond)
		}
		for i := range n {
			mustWrite[int](t)(q.Push(ctx, 0, fmt.Sprint(i), i))
			time.Sleep(50 * time.Millisecond)
		}
		workers.Wait()
		expect(t, fmt.Sprint(2*n))(q.Version() - before)
	})
}

// The workers of a pool share their commits, and each completion still gets its own result.
func TestPoolCompletesAndClaimsInOneCall(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: 5 * time.Millisecond})
		ctx, q := t.Context(), openAllJobs(t, net.Net)[0]
		mustEnqueue(t, q, numberedJobs(200)...)
		jobs := []*intJob{mustTake(t, q, time.Minute), mustTake(t, q, time.Minute), mustTake(t, q, time.Minute)}
		must(q.Remove(ctx, jobs[1].Entry().Key))
		var done sync.WaitGroup
		for i, job := range jobs {
			done.Go(func() { expect(t, fmt.Sprint(i == 1))(errors.Is(job.Done(ctx), collections.ErrLost)) })
		}
		done.Wait()

		var calls atomic.Int32
		startPool(t, q, collections.Pool{Workers: 20}, func(context.Context, *intJob) error {
			calls.Add(1)
			return nil
		})
		net.WaitFor("all completions", func() bool { return q.Status().Jobs.Completed == 199 })
		expect(t, "197 0")(calls.Load(), q.Len())
	})
}

// A push claims the job for the first client that waits at the same member.
func TestPushIncludesClaim(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: 5 * time.Millisecond})
		openAllJobs(t, net.Net)
		ctx, c := t.Context(), connectJobs(t, net.Node(0), passive)
		key := func(ctx context.Context, key string) context.Context { return collections.WithIdempotencyKey(ctx, key) }
		mustWrite[int](t)(c.Clear(key(ctx, "clear")))
		taken := make(chan string, 2)
		for _, worker := range []string{"first", "second"} {
			go func() {
				job, _, err := c.TakeLease(key(ctx, worker), time.Hour, time.Minute)
				taken <- fmt.Sprint(worker, " ", job.Entry.Key, " ", job.Enqueued.IsZero(), err)
			}()
			time.Sleep(time.Second)
		}
		for _, want := range []string{"first a false <nil>", "second b false <nil>"} {
			mustWrite[int](t)(c.Push(ctx, 0, strings.Fields(want)[1], 0))
			pushed := time.Now()
			expect(t, want+" 0s")(<-taken, time.Since(pushed))
			time.Sleep(time.Second)
		}

		// The worker gives up while the push is in flight, and repeats its call to release what it may have claimed.
		var pushing sync.WaitGroup
		defer pushing.Wait()
		pushing.Go(func() {
			time.Sleep(time.Second)
			mustWrite[int](t)(c.Push(ctx, 0, "c", 0))
		})
		waiting, cancel := context.WithTimeout(ctx, time.Second+time.Millisecond)
		defer cancel()
		_, _, err := c.TakeLease(key(waiting, "third"), time.Hour, time.Minute)
		expect(t, "true false")(errors.Is(err, collections.ErrOutcomeUnknown), errors.Is(err, collections.ErrNotApplied))
		job, ok, err := c.TakeLease(key(ctx, "third"), time.Hour, 0)
		expect(t, "c 1 true")(job.Entry.Key, job.Attempt, ok, err)
	})
}

// The holder keeps its lease and the waiters keep their order when their member fails.
func TestLockClientSurvivesItsMember(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"kill", "freeze"} {
		t.Run(name, func(t *testing.T) {
			withSlowLinks(t, func(t *testing.T, net *testnet.Sim) {
				openMembers(t, net, collections.NewKeyedLock)
				connect := func() *collections.KeyedLockClient {
					return mustConnect[*collections.KeyedLockClient](t)(collections.NewKeyedLockClient(net.Node(3), "m"))
				}
				ctx, holder := t.Context(), connect()
				lease := must(holder.Acquire(ctx, "k"))
				tokens := make([]uint64, 4)
				var waiters sync.WaitGroup
				for i := range tokens {
					c := connect()
					waiters.Go(func() {
						lease, err := c.Acquire(ctx, "k")
						if err == nil {
							tokens[i], err = lease.Token(), lease.Release(ctx)
						}
						expect(t, "")(err)
					})
					time.Sleep(500 * time.Millisecond)
				}
				defer memberFaults[name](net, memberOf(net, holder))()
				select {
				case <-lease.Done():
					t.Error("the holder has lost its lease")
				case <-time.After(15 * time.Second):
				}
				expect(t, "[0 0 0 0] 1")(tokens, len(must(collect(holder.Holders(ctx)))))
				mustRelease(t, lease)
				waiters.Wait()
				if !slices.IsSorted(tokens) || tokens[0] <= lease.Token() {
					t.Errorf("the waiters got the tokens %v after %d", tokens, lease.Token())
				}
			})
		})
	}
}

func TestAcquireLease(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		openLock(t, net.Node(0))
		connect := func(i int) *collections.LockClient {
			return mustConnect[*collections.LockClient](t)(collections.NewLockClient(net.Node(i), "l", passive))
		}
		a, b := connect(0), connect(1)
		token, ok, err := connect(2).AcquireLease(ctx, time.Minute, 0)
		expect(t, "true")(ok, err)
		net.Close(2)
		for _, wait := range []time.Duration{0, time.Second} {
			expect(t, "false")(b.AcquireLease(ctx, time.Minute, wait))
		}
		checkForgeriesFail(t, token, func(token collections.LeaseToken) error { return b.ReleaseLease(ctx, token) })
		checkNoError(t, b.ExtendLease(ctx, token, 3*time.Second))

		// Concurrent attempts with one key get one lease when the first lease expires.
		acquire, release := collections.WithIdempotencyKey(ctx, "acquire"), collections.WithIdempotencyKey(ctx, "release")
		tokens, start := make(chan collections.LeaseToken), time.Now()
		for _, c := range []*collections.LockClient{a, b} {
			go func() {
				token, _, _ := c.AcquireLease(acquire, time.Minute, time.Minute)
				tokens <- token
			}()
		}
		first, second := <-tokens, <-tokens
		expect(t, "true true 3s")(first == second, first.FencingToken() > token.FencingToken(), time.Since(start).Truncate(time.Second))
		checkNoError(t, errors.Join(a.ReleaseLease(release, first), b.ReleaseLease(release, first)))
		checkLost(t, "a release without the key", b.ReleaseLease(ctx, first))
		_, _, err = b.AcquireLease(acquire, time.Minute, 0)
		checkIs(t, err, collections.ErrLost)

		lease, ok, err := b.TryAcquire(ctx)
		expect(t, "true")(ok, err)
		checkNoError(t, a.ReleaseLease(ctx, mustDetach(t, lease, time.Minute)))
		must(b.Acquire(ctx))
		net.Close(1)
		expect(t, "false")(a.Holder(ctx))
	})
}
