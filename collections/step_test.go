package collections_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
)

// stepWorld has clients of a log, a queue and a map, whose replicas are on another node.
type stepWorld struct {
	*testing.T
	net   *testnet.Sim
	log   *collections.LogClient[int]
	queue *jobs.Queue[int]
	sums  *collections.MapClient[string, int]
}

var errStepCrash = errors.New("the attempt ends here")

func withStepWorld(t *testing.T, f func(w *stepWorld)) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		one, server, app := collections.ExpectMembers(1), net.Node(0), net.Node(1)
		must(collections.NewLog[int](server, "in", one))
		must(jobs.Open[int](server, "work", one))
		must(collections.NewMap[string, int](server, "sums", one))
		f(&stepWorld{
			t, net, must(collections.NewLogClient[int](app, "in")), must(jobs.Connect[int](app, "work")),
			must(collections.NewMapClient[string, int](app, "sums")),
		})
	})
}

// during calls run with a context that ends after ten seconds.
func (w *stepWorld) during(run func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(w.Context(), 10*time.Second)
	defer cancel()
	return run(ctx)
}

func (w *stepWorld) runJobs(handle func(context.Context, *jobs.Job[int]) error) {
	must(0, w.during(func(ctx context.Context) error { return w.queue.Run(ctx, jobs.Pool{}, handle) }))
}

func (w *stepWorld) runCursor(size int, handle func(context.Context, []collections.Item[int]) error) error {
	return w.during(func(ctx context.Context) error {
		return w.log.Cursor("c").Run(ctx, handle, collections.BatchSize(size))
	})
}

func (w *stepWorld) add(ctx context.Context, step string, n int) error {
	_, err := w.sums.Add(collections.Step(ctx, step), step, n)
	return err
}

func (w *stepWorld) wantSum(key string, want int) {
	w.Helper()
	if got, _, err := w.sums.Get(w.Context(), key); got != want || err != nil {
		w.Errorf("%s is %d, %v; want %d", key, got, err, want)
	}
}

// forEachConsumer gives f a function that adds one job or item, retries its handler a few times, and reports whether it finished.
func forEachConsumer(t *testing.T, f func(w *stepWorld, process func(func(context.Context) error) bool)) {
	for name, process := range map[string]func(*stepWorld, func(context.Context) error) bool{
		"queue": func(w *stepWorld, handle func(context.Context) error) bool {
			must(w.queue.Enqueue(w.Context(), 1, jobs.Key("same")))
			w.runJobs(func(ctx context.Context, _ *jobs.Job[int]) error { return handle(ctx) })
			return must(w.queue.Client().Len(w.Context())) == 0
		},
		"workers": func(w *stepWorld, handle func(context.Context) error) bool {
			must(w.log.Append(w.Context(), 1))
			must(0, w.during(func(ctx context.Context) error {
				return w.log.Workers("g").RunPool(ctx, collections.Pool{}, func(ctx context.Context, _ *collections.LogJob[int]) error { return handle(ctx) })
			}))
			return must(w.log.Info(w.Context())).Workers[0].Lag == 0
		},
		"cursor": func(w *stepWorld, handle func(context.Context) error) bool {
			must(w.log.Append(w.Context(), 1))
			batch := func(ctx context.Context, _ []collections.Item[int]) error { return handle(ctx) }
			w.runCursor(10, batch)
			return w.runCursor(10, batch) == nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			withStepWorld(t, func(w *stepWorld) {
				f(w, func(handle func(context.Context) error) bool { return process(w, handle) })
			})
		})
	}
}

func TestStepRetryGetsFirstOutcome(t *testing.T) {
	forEachConsumer(t, func(w *stepWorld, process func(func(context.Context) error) bool) {
		for n := 1; n <= 3; n++ {
			must(w.sums.Put(w.Context(), "frozen", 1))
			attempts := 0
			finished := process(func(ctx context.Context) error {
				attempts++
				number := must(w.sums.Add(collections.Step(ctx, "number"), "invoice", 1))
				paid := must(w.sums.Apply(collections.Step(ctx, "pay"), collections.MapWrite[string, int]{
					If: []collections.Condition[string, int]{{Key: "frozen", Absent: true}}, Add: map[string]int{"paid": 1},
				}))
				if number.Value != n || paid.OK || number.Duplicate != (attempts > 1) {
					w.Errorf("job %d, attempt %d: %+v, %+v", n, attempts, number, paid)
				}
				if must(w.sums.Delete(ctx, "frozen")).OK {
					return errStepCrash
				}
				return nil
			})
			if !finished || attempts != 2 {
				w.Errorf("job %d: finished is %v after %d attempts", n, finished, attempts)
			}
		}
		w.wantSum("paid", 0)
	})
}

func TestStepReuseFailsAttempt(t *testing.T) {
	forEachConsumer(t, func(w *stepWorld, process func(func(context.Context) error) bool) {
		finished := process(func(ctx context.Context) error {
			ctx = collections.Step(ctx, "transfer")
			must(w.sums.Add(ctx, "ann", -1))
			if _, err := w.sums.Add(ctx, "bob", 1); !errors.Is(err, collections.ErrStepReused) || !errors.Is(err, collections.ErrNotApplied) {
				w.Errorf("another write: %v", err)
			}
			return nil
		})
		if finished {
			w.Error("the attempt has succeeded")
		}
		w.wantSum("ann", -1)
	})
}

func TestStepOutsideHandler(t *testing.T) {
	forEachConsumer(t, func(w *stepWorld, process func(func(context.Context) error) bool) {
		var leaked context.Context
		process(func(ctx context.Context) error {
			leaked = context.WithoutCancel(ctx)
			for _, name := range []string{"", strings.Repeat("x", 257)} {
				if err := w.add(ctx, name, 1); !errors.Is(err, collections.ErrNotApplied) {
					w.Errorf("a name of %d bytes: %v", len(name), err)
				}
			}
			return w.add(ctx, "inside", 1)
		})
		for _, ctx := range []context.Context{w.Context(), leaked} {
			if err := w.add(ctx, "outside", 1); !errors.Is(err, collections.ErrNotApplied) {
				w.Error(err)
			}
		}
		w.wantSum("outside", 0)
	})
}

// A job keeps its id when its priority changes. A job that replaces it or follows a Clear is new.
func TestStepJobIdentity(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		ctx, client := w.Context(), w.queue.Client()
		var ids, keys []string
		run := func() {
			w.runJobs(func(ctx context.Context, j *jobs.Job[int]) error {
				ids = append(ids, must(j.ID(ctx)))
				keys = append(keys, must(w.queue.Enqueue(collections.Step(ctx, "next"), 0, jobs.Delay(time.Hour))))
				return jobs.Permanent(errors.Join(w.add(ctx, "sum", 1), errStepCrash))
			})
		}
		must(w.queue.Enqueue(ctx, 1, jobs.Key("k"), jobs.Priority(1)))
		run()
		must(client.SetPriority(ctx, "k", 0))
		must(w.queue.Retry(ctx, "k"))
		run()
		w.wantSum("sum", 1)
		must(w.queue.Enqueue(ctx, 1, jobs.Key("k")))
		run()
		must(client.Clear(ctx))
		must(w.queue.Enqueue(ctx, 1, jobs.Key("k")))
		run()
		w.wantSum("sum", 3)
		for _, texts := range [][]string{ids, keys} {
			if texts[0] != texts[1] || len(slices.Compact(slices.Sorted(slices.Values(texts)))) != 3 {
				w.Errorf("got %q, want only the first two to be equal", texts)
			}
		}
	})
}

// A batch with a step keeps its bounds for other batch sizes, and while the cursor is moved back.
func TestStepBatchStaysWhole(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		must(w.log.Append(w.Context(), make([]int, 30)...))
		broken := true
		handle := func(ctx context.Context, b []collections.Item[int]) error {
			if err := w.add(ctx, "first", len(b)); err != nil {
				return err
			}
			if broken && b[0].Offset > 10 {
				return fmt.Errorf("%w: %d+%d", errStepCrash, b[0].Offset, len(b))
			}
			return w.add(ctx, "second", len(b))
		}
		for _, size := range []int{5, 2, 100} {
			if err := w.runCursor(size, handle); !strings.HasSuffix(fmt.Sprint(err), "11+5") {
				w.Fatalf("size %d: %v", size, err)
			}
		}
		broken = false
		must(0, w.log.Cursor("c").Seek(w.Context(), collections.Oldest()))
		if err := w.runCursor(7, handle); !errors.Is(err, collections.ErrAlreadyFinished) || !strings.Contains(err.Error(), `"cursor:in/c"`) {
			w.Fatalf("after the seek: %v", err)
		}
		must(0, w.runCursor(7, func(ctx context.Context, b []collections.Item[int]) error {
			if err := handle(ctx, b); !errors.Is(err, collections.ErrAlreadyFinished) {
				return err
			}
			return nil
		}))
		w.wantSum("first", 30)
		w.wantSum("second", 30)

		must(w.sums.DeleteSource(w.Context(), "cursor:in/c"))
		must(0, w.log.Cursor("c").Seek(w.Context(), collections.Oldest()))
		must(0, w.runCursor(4, handle))
		w.wantSum("second", 60)
	})
}

func TestStepSplitsOnlyBatchesWithoutOutcomes(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		out := must(collections.NewLog[string](w.net.Node(0), "out", collections.ExpectMembers(1)))
		expand := func(ctx context.Context, b []collections.Item[int]) error {
			_, err := out.Append(collections.Step(ctx, "expand"), slices.Repeat([]string{strings.Repeat("x", groups.MaxCallBytes*3/10)}, len(b))...)
			return err
		}
		must(w.log.Append(w.Context(), 1, 2, 3, 4))
		must(0, w.runCursor(4, expand))
		if span := must(out.Append(w.Context(), "")); span.First != 5 {
			w.Errorf("the output has %d items, want 4", span.First-1)
		}
		must(w.log.Append(w.Context(), 1, 2, 3, 4, 5)) // a new reader gets the first item alone
		err := w.runCursor(4, func(ctx context.Context, b []collections.Item[int]) error {
			return errors.Join(w.add(ctx, "sum", len(b)), expand(ctx, b))
		})
		if !errors.Is(err, groups.ErrTooLarge) || !strings.Contains(err.Error(), "cannot be split") {
			w.Error(err)
		}
		w.wantSum("sum", 5)
	})
}

func TestStepInLoopOverBatch(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		must(w.log.Append(w.Context(), 1, 1))
		err := w.runCursor(2, func(ctx context.Context, b []collections.Item[int]) error {
			for _, item := range b {
				w.add(ctx, "sum", item.Value)
			}
			return nil
		})
		if !errors.Is(err, collections.ErrStepReused) {
			w.Error(err)
		}
	})
}

// A stage that keeps up writes only its commit to the log, and a single item stays alone after a crash.
func TestStepOfSingleItemNeedsNoPin(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		replica := must(collections.NewLog[int](w.net.Node(0), "in", collections.ExpectMembers(1)))
		must(w.log.Append(w.Context(), 1, 1, 1, 1))
		w.runCursor(1, func(ctx context.Context, b []collections.Item[int]) error {
			before := replica.Status().Group.Committed
			must(0, w.add(ctx, "sum", len(b)))
			if b[0].Offset == 1 {
				return nil
			}
			if n := replica.Status().Group.Committed - before; n != 0 {
				w.Errorf("the step has sent %d commands to the log", n)
			}
			return errStepCrash
		})
		must(0, w.runCursor(10, func(ctx context.Context, b []collections.Item[int]) error { return w.add(ctx, "sum", len(b)) }))
		w.wantSum("sum", 4)
	})
}

// Items that never ran must not be reported as finished, because a handler would skip them.
func TestStepAfterForwardSeek(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		must(w.log.Append(w.Context(), make([]int, 20)...))
		bad := uint64(18)
		runFrom := func(offset uint64) error {
			must(0, w.log.Cursor("c").Seek(w.Context(), collections.AtOffset(offset)))
			return w.runCursor(5, func(ctx context.Context, b []collections.Item[int]) error {
				for _, item := range b {
					if item.Offset == bad {
						return errStepCrash
					}
					_, err := w.sums.Add(collections.Step(ctx, fmt.Sprint(item.Offset)), "sum", 1)
					if err != nil && !errors.Is(err, collections.ErrAlreadyFinished) {
						return err
					}
				}
				return nil
			})
		}
		runFrom(11)
		if err := runFrom(19); !strings.Contains(fmt.Sprint(err), "from offset 16 to 20") {
			w.Errorf("within the batch: %v", err)
		}
		bad = 0
		must(0, runFrom(3))
		w.wantSum("sum", 18)
	})
}
