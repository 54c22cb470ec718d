package collections_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
)

// A retry is compared with the first write by its method and its keys, for replicas and for clients.
func TestStepRetryDiffers(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	type write = collections.MapWrite[string, int]
	keep := func(n int, _ bool) (int, bool) { return n + 1, true }
	tx := func(tx *collections.Tx[string, int]) error { tx.Put("a", 1); return nil }
	const same, keys, method = "", "other keys", "another method"
	for name, c := range map[string]struct {
		first, retry methodCall
		want         string
	}{
		"values":           {methodCall{"Put", "a", 1}, methodCall{"Put", "a", 2}, same},
		"order of keys":    {methodCall{"DeleteMany", "a", "b"}, methodCall{"DeleteMany", "b", "a", "b"}, same},
		"key":              {methodCall{"Add", "a", 1}, methodCall{"Add", "b", 1}, keys},
		"key of Update":    {methodCall{"Update", "a", keep}, methodCall{"Update", "b", keep}, keys},
		"key of condition": {methodCall{"CompareAndSwap", "a", 5, 1}, methodCall{"CompareAndSwap", "b", 5, 1}, keys},
		"prefix":           {methodCall{"DeletePrefix", "a"}, methodCall{"DeletePrefix", "b"}, keys},
		"empty batch":      {methodCall{"DeleteMany"}, methodCall{"DeleteMany", "a"}, keys},
		"keys of Apply":    {methodCall{"Apply", write{Add: map[string]int{"a": 1}}}, methodCall{"Apply", write{Add: map[string]int{"a": 1, "b": 1}}}, keys},
		"Add, Put":         {methodCall{"Add", "a", 1}, methodCall{"Put", "a", 1}, method},
		"Add, Apply":       {methodCall{"Add", "a", 1}, methodCall{"Apply", write{Add: map[string]int{"a": 1}}}, method},
		"Put, PutIfAbsent": {methodCall{"Put", "a", 1}, methodCall{"PutIfAbsent", "a", 1}, method},
		"one, many":        {methodCall{"Delete", "a"}, methodCall{"DeleteMany", "a"}, method},
		"Put, Tx":          {methodCall{"Put", "a", 1}, methodCall{"Tx", tx}, method},
	} {
		t.Run(name, func(t *testing.T) {
			withStepWorld(t, func(w *stepWorld) {
				replica := must(collections.NewMap[string, int](w.net.Node(0), "target", collections.ExpectMembers(1)))
				var target any = must(collections.NewMapClient[string, int](w.net.Node(1), "target"))
				if c.retry[0] == "Tx" {
					target = replica
				}
				must(w.queue.Enqueue(w.Context(), 0, jobs.Key("order 7")))
				var state string
				var got error
				attempts := 0
				w.runJobs(func(ctx context.Context, j *jobs.Job[int]) error {
					attempts++
					if j.Attempt() > 1 {
						_, _, got = c.retry.on(collections.Step(ctx, "pay"), target)
						return nil
					}
					_, _, err := c.first.on(collections.Step(ctx, "pay"), target)
					state = contentsOf(ctx, replica)
					return errors.Join(err, errStepCrash)
				})
				fails := c.want != same
				if errors.Is(got, collections.ErrStepReused) != fails || fails && !strings.Contains(got.Error(), c.want) || !fails && got != nil {
					w.Errorf("got %v, want %q", got, c.want)
				}
				stats := must(w.queue.Client().Status(w.Context())).Jobs
				if (stats.Completed == 0) != fails || (stats.Failed == 1) != fails || attempts != 2 {
					w.Errorf("%d attempts, %+v", attempts, stats)
				}
				if now := contentsOf(w.Context(), replica); now != state {
					w.Errorf("the retry has changed %s to %s", state, now)
				}
			})
		})
	}
}

func TestStepWithOtherKeysInEveryConsumer(t *testing.T) {
	forEachConsumer(t, func(w *stepWorld, process func(func(context.Context) error) bool) {
		var errs []error
		process(func(ctx context.Context) error {
			_, err := w.sums.Add(collections.Step(ctx, "pay"), strings.Repeat("a", len(errs)+1), 1)
			errs = append(errs, err)
			return errStepCrash
		})
		if len(errs) != 2 || errs[0] != nil || !errors.Is(errs[1], collections.ErrStepReused) {
			w.Errorf("the attempts got %v", errs)
		}
	})
}

// The steps are named by an index, and the retry visits the sellers in another order.
func TestStepWithOtherKeys(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		must(w.queue.Enqueue(w.Context(), 0))
		w.runJobs(func(ctx context.Context, j *jobs.Job[int]) error {
			sellers := []string{"ann", "bob"}
			if j.Attempt() > 1 {
				slices.Reverse(sellers)
			}
			for i, seller := range sellers {
				_, err := w.sums.Add(collections.Step(ctx, fmt.Sprint("pay ", i)), seller, 100)
				if err != nil || j.Attempt() == 1 {
					return errors.Join(err, errStepCrash)
				}
			}
			return nil
		})
		w.wantSum("ann", 100)
		if stats := must(w.queue.Stats(w.Context())); stats.Completed != 0 || stats.Failed != 1 {
			w.Errorf("want a dead letter, got %+v", stats)
		}
	})
}

// A loop adds the same amount twice with one step.
func TestEqualStepFails(t *testing.T) {
	forEachConsumer(t, func(w *stepWorld, process func(func(context.Context) error) bool) {
		var err error
		finished := process(func(ctx context.Context) error {
			checkNoError(w.T, w.add(ctx, "debit", -5))
			err = w.add(ctx, "debit", -5)
			return nil
		})
		if finished || !errors.Is(err, collections.ErrStepReused) {
			w.Errorf("finished is %v, and the error is %v", finished, err)
		}
		w.wantSum("debit", -5)
	})
}

func TestStepIsRepeatedAfterError(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		w.net.SetLinks(testnet.Link{Delay: time.Millisecond})
		w.runAttempts(func(ctx context.Context) {
			loseResponse(w.T, collections.Step(ctx, "fee"), w.sums, methodCall{"Add", "fee", 1})
			checkNoError(w.T, w.add(ctx, "fee", 1))
		})
		w.wantSum("fee", 1)
	})
}

func TestStepWarnings(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		var log syncBuffer
		reg := prometheus.NewRegistry()
		node := w.net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))), mosaik.WithMetrics(reg))
		w.net.DiscoverAll(w.Context())
		must(collections.NewPriorityQueue[int, string, int](node, "orders", collections.ExpectMembers(1)))
		w.queue, w.sums = must(jobs.Connect[int](node, "orders")), must(collections.NewMapClient[string, int](node, "sums"))
		want := func(text string, n int) {
			w.Helper()
			if got := strings.Count(log.String(), text); got != n {
				w.Errorf("%q was logged %d times, want %d:\n%s", text, got, n, log.String())
			}
		}
		enqueue := func() { must(w.queue.Enqueue(w.Context(), 0, jobs.Key("seven"))) }
		enqueue()
		w.runJobs(func(context.Context, *jobs.Job[int]) error { return jobs.Permanent(errStepCrash) })
		enqueue()
		want("steps", 0)

		w.runJobs(func(ctx context.Context, j *jobs.Job[int]) error {
			_, err := w.sums.Add(collections.Step(ctx, "pay"), strings.Repeat("a", j.Attempt()), 1)
			return errors.Join(err, errStepCrash)
		})
		if got := gatherMetrics(w.T, reg)["steps_changed_total queue:orders"]; got != 1 {
			w.Errorf("the metric is %v", got)
		}
		enqueue()
		enqueue()
		want("an attempted job was removed or replaced", 1)
	})
}

// Step names may contain ids, so the metric omits them.
func TestChangedStepsMetricOmitsNames(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		reg := prometheus.NewRegistry()
		node := w.net.Add(mosaik.WithLogger(slog.New(slog.DiscardHandler)), mosaik.WithMetrics(reg))
		w.net.DiscoverAll(w.Context())
		must(collections.NewPriorityQueue[int, string, int](node, "orders", collections.ExpectMembers(1)))
		w.queue, w.sums = must(jobs.Connect[int](node, "orders")), must(collections.NewMapClient[string, int](node, "sums"))
		must(w.queue.Enqueue(w.Context(), 0))
		w.runJobs(func(ctx context.Context, j *jobs.Job[int]) error {
			for i := range 3 {
				w.sums.Add(collections.Step(ctx, fmt.Sprint("pay", i)), strings.Repeat("a", j.Attempt()), 1)
			}
			return errStepCrash
		})
		if got := gatherMetrics(w.T, reg)["steps_changed_total queue:orders"]; got != 3 {
			w.Errorf("the series without the name of a step is %v, want 3", got)
		}
	})
}
