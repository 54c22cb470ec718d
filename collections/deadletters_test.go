package collections_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

func checkQueueError(t *testing.T, err, want error, text string) {
	t.Helper()
	if !errors.Is(err, want) || !errors.Is(err, collections.ErrNotApplied) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %v with %q", err, want, text)
	}
}

func addJobClient(t *testing.T, net *testnet.Sim) *jobClient {
	node := net.Add()
	net.DiscoverAll(t.Context())
	return mustConnect[*jobClient](t)(collections.NewPriorityQueueClient[int, string, int](node, "jobs"))
}

type enqueueFunc = func(context.Context, ...intSpec) (collections.Outcome[int], error)

// eachEnqueue runs a test with each way to enqueue jobs.
func eachEnqueue(t *testing.T, do func(t *testing.T, q *jobQueue, enqueue enqueueFunc), opts ...collections.Option) {
	t.Parallel()
	for _, way := range []string{"replica", "client", "transaction"} {
		t.Run(way, func(t *testing.T) {
			withJobs(t, 1, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
				q := qs[0]
				switch way {
				case "replica":
					do(t, q, q.Enqueue)
				case "client":
					do(t, q, addJobClient(t, net).Enqueue)
				default:
					do(t, q, func(ctx context.Context, jobs ...intSpec) (out collections.Outcome[int], err error) {
						_, err = q.Tx(ctx, func(ctx context.Context, tx *jobQueue) (err error) {
							out, err = tx.Enqueue(ctx, jobs...)
							return err
						})
						return out, err
					})
				}
			}, opts...)
		})
	}
}

func TestUniqueJobKeepsDeadLetter(t *testing.T) {
	eachEnqueue(t, func(t *testing.T, q *jobQueue, enqueue enqueueFunc) {
		ctx, unique := t.Context(), func(key string) intSpec { return intSpec{Key: key, UniqueFor: time.Hour} }
		mustEnqueue(t, q, unique("dead"), unique("live"))
		failNext(t, q)
		keyed := collections.WithIdempotencyKey(ctx, "batch")
		batch := []intSpec{unique("new"), unique("live"), unique("new"), unique("dead")}
		for _, ctx := range []context.Context{ctx, keyed} {
			_, err := enqueue(ctx, batch...)
			checkQueueError(t, err, collections.ErrDeadLetter, `"dead"`)
		}
		checkJobs(t, q, "dead failed 1, live ready 0")

		must(q.Remove(ctx, "dead"))
		if out := must(enqueue(keyed, batch...)); out.Value != 2 {
			t.Errorf("after the rejection, the batch has added %d jobs", out.Value)
		}
		checkJobs(t, q, "live ready 0, new ready 0, dead ready 0")

		skipped := collections.WithIdempotencyKey(ctx, "skipped")
		must(enqueue(skipped, unique("live")))
		must(q.Clear(ctx))
		must(enqueue(skipped, unique("live")))
		checkJobs(t, q, "")
	})
}

// The job fails while the second submission is in flight.
func TestUniqueJobRacesWithFailure(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		net.SetLinks(testnet.Link{Delay: 10 * time.Millisecond})
		for delay := time.Duration(0); delay < 60*time.Millisecond; delay += 5 * time.Millisecond {
			spec := intSpec{Key: "a", Unique: true}
			mustEnqueue(t, qs[0], spec)
			job := mustTake(t, qs[0], time.Minute)
			var submission sync.WaitGroup
			submission.Go(func() {
				if out, err := qs[1].Enqueue(t.Context(), spec); out.OK || err != nil && !errors.Is(err, collections.ErrDeadLetter) {
					t.Errorf("with a failure after %v: %+v, %v", delay, out, err)
				}
			})
			time.Sleep(delay)
			checkNoError(t, job.Fail(t.Context(), collections.Permanent(errors.New("no"))))
			submission.Wait()
			checkJobs(t, qs[0], "a failed 1")
			must(qs[0].Clear(t.Context()))
		}
	})
}

func TestFollowUpJobKeepsDeadLetter(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		q, ctx, unique := qs[0], t.Context(), func(key string) intSpec { return intSpec{Key: key, Unique: true} }
		mustEnqueue(t, q, unique("dead"), unique("a"), unique("b"), unique("live"))
		failNext(t, q)
		a, b := mustTake(t, q, time.Minute), must(mustTake(t, q, time.Minute).Detach(ctx, time.Minute))
		checkQueueError(t, a.DoneAndEnqueue(ctx, unique("dead")), collections.ErrDeadLetter, `"dead"`)
		checkQueueError(t, q.CompleteLeaseWith(ctx, b, nil, unique("dead")), collections.ErrDeadLetter, `"dead"`)
		_, err := q.Tx(ctx, func(ctx context.Context, _ *jobQueue) error { return a.DoneAndEnqueue(ctx, unique("dead")) })
		checkQueueError(t, err, collections.ErrDeadLetter, `"dead"`)
		checkNoError(t, a.DoneAndEnqueue(ctx, unique("a"), unique("live")))
		checkNoError(t, q.CompleteLeaseWith(ctx, b, nil, unique("live")))
		checkJobs(t, q, "dead failed 1, live ready 0, a ready 0")

		lost := mustTake(t, q, time.Minute)
		must(q.Remove(ctx, "live"))
		checkQueueError(t, lost.DoneAndEnqueue(ctx, unique("a")), collections.ErrLost, "")
	})
}

func TestPeriodicJobMovesDeadLetterAside(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		q := qs[0]
		startGoroutine(t, func(ctx context.Context) {
			periodic := collections.Periodic{Name: "report", Schedule: collections.Every(time.Minute)}
			if err := q.RunPeriodic(ctx, periodic, func(time.Time) intSpec { return intSpec{Key: "report", Unique: true} }); err != nil {
				t.Error(err)
			}
		})
		for range 3 {
			time.Sleep(time.Minute)
			failNext(t, q)
		}
		if s := q.Status().Jobs; s.Failed != 3 {
			t.Errorf("three jobs have failed, and the queue has %s", jobStates(q))
		}
	})
}

func TestDeadLettersBlockBoundedQueue(t *testing.T) {
	eachEnqueue(t, func(t *testing.T, q *jobQueue, enqueue enqueueFunc) {
		ctx := t.Context()
		for round := range 2 {
			first := collections.WithIdempotencyKey(ctx, fmt.Sprint(round))
			must(enqueue(first, numberedJobs(4)[:2]...))
			failNext(t, q)
			failNext(t, q)
			must(enqueue(ctx, numberedJobs(4)[2:]...))
			failNext(t, q)
			failNext(t, q)
			_, err := enqueue(ctx, intSpec{Key: "more"})
			checkQueueError(t, err, collections.ErrQueueFull, "retry or purge")
			must(enqueue(first, numberedJobs(4)[:2]...)) // a repetition
			checkNote(t, q.Status(), "its 4 dead letters exceed its bound")
			if p := q.Policy(); p.MaxFailed != 0 || must(q.PurgeFailed(ctx)).Value != 4 {
				t.Errorf("the policy %+v has not kept all dead letters", p)
			}
			mustSetPolicy(t, q, collections.JobPolicy{MaxAttempts: 3})
		}
	}, collections.Bounded(2))
}

// The default policy of a new queue does not replace one that is set at the same time.
func TestNewBoundedQueueKeepsConcurrentPolicy(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: 10 * time.Millisecond})
		for i := range 8 {
			open := func(node int) *jobQueue {
				return must(collections.NewPriorityQueue[int, string, int](net.Node(node), fmt.Sprint("q", i), collections.Bounded(2), collections.ExpectMembers(2)))
			}
			qs := []*jobQueue{open(0), open(1)}
			q := qs[i%2]
			waitOnline(t, q)
			time.Sleep(time.Duration(i/2) * 15 * time.Millisecond)
			mustSetPolicy(t, q, collections.JobPolicy{MaxAttempts: 7})
			time.Sleep(time.Second)
			if p := q.Policy(); p.MaxAttempts != 7 {
				t.Errorf("queue %d has the policy %+v", i, p)
			}
		}
	})
}

func TestEvictionIsExplicit(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		q, ctx := qs[0], t.Context()
		client := addJobClient(t, net)
		for i, want := range []collections.JSON{``, `"0"`} {
			if o := must(q.Push(ctx, i, fmt.Sprint(i), 0)); o.EvictedKey != want || o.Evicted {
				t.Errorf("push %d: %+v", i, o)
			}
		}
		if o := must(client.Push(ctx, 2, "2", 0)); o.EvictedKey != `"1"` || o.Evicted {
			t.Errorf("the client's push: %+v", o)
		}
		_, err := q.Import(ctx, strings.NewReader(`{"priority":3,"key":"3","value":0}`))
		checkQueueError(t, err, collections.ErrQueueFull, "no room")
		checkJobs(t, q, "2 ready 0")
	}, collections.Bounded(1))
}

func TestUnstorableResultMakesDeadLetter(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		q, ctx, deep := qs[0], t.Context(), json.RawMessage(strings.Repeat("[", 200)+strings.Repeat("]", 200))
		detach := func() collections.LeaseToken { return must(mustTake(t, q, time.Minute).Detach(ctx, time.Minute)) }
		mustEnqueue(t, q, intSpec{Key: "ignored"}, intSpec{Key: "lease"}, intSpec{Key: "take"}, intSpec{Key: "pool"})
		checkNoError(t, q.CompleteLeaseWith(ctx, detach(), deep))
		mustSetPolicy(t, q, collections.JobPolicy{ResultTTL: time.Hour})
		token, job := detach(), mustTake(t, q, time.Minute)
		_ = job.SetResult(deep)
		for _, err := range []error{q.CompleteLeaseWith(ctx, token, deep), job.Done(ctx)} {
			if !errors.Is(err, collections.ErrJobFailed) {
				t.Errorf("the completion has returned %v", err)
			}
		}
		startPool(t, q, collections.Pool{}, func(_ context.Context, job *intJob) error {
			_ = job.SetResult(deep)
			return nil
		})
		if s, err := q.Wait(ctx, "pool"); !errors.Is(err, collections.ErrJobFailed) || !strings.Contains(s.LastError, "result") {
			t.Errorf("Wait has returned %+v, %v", s, err)
		}
		checkJobs(t, q, "lease failed 1, take failed 1, pool failed 1")
	})
}

func TestNewWorkerGroupHasNoMaxFailed(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		check := func(want int) {
			t.Helper()
			checkNoError(t, l.Workers("w").Seek(ctx, collections.Oldest())) // opens the group
			if got := must(l.Info(ctx)).Workers[0].Policy.MaxFailed; got != want {
				t.Errorf("MaxFailed is %d, want %d", got, want)
			}
		}
		for range 2 {
			check(0)
			checkNoError(t, l.Workers("w").SetPolicy(ctx, collections.JobPolicy{MaxFailed: 10_000}))
			check(10_000)
			must(l.Workers("w").Delete(ctx))
		}
	})
}

func TestDeadLettersBlockWorkerGroup(t *testing.T) {
	tier.Need(t, tier.CI, "it fails more than 10,000 items")
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		const items = 11_000
		ctx, l := t.Context(), openPayments(t, net.Node(0))
		appendPayments(t, l, 1, items, 0)
		w := l.Workers("w")
		startGoroutine(t, func(ctx context.Context) {
			_ = w.RunPool(ctx, collections.Pool{Workers: 64}, func(ctx context.Context, job *paymentJob) error {
				return job.Fail(ctx, collections.Permanent(errors.New("no")))
			})
		})
		time.Sleep(time.Minute)
		info := must(l.Info(ctx)).Workers[0]
		if n := info.Jobs.Failed; n <= 10_000 || n > 10_200 || info.Lost != 0 {
			t.Errorf("got %+v", info)
		}
		checkNote(t, l.Status(), "delivers no items, because it has more than 10000 dead letters; retry or purge")
		takeOffset(t, l.Workers("x"), 1)
		must(w.PurgeFailed(ctx))
		time.Sleep(time.Minute)
		if after := must(l.Info(ctx)).Workers[0]; info.Jobs.Failed+after.Jobs.Failed != items {
			t.Errorf("after the purge: %+v", after)
		}
	})
}
