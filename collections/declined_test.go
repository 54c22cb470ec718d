package collections_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

func TestExactlyOnceRejectsDeclinedWriteAfterRewind(t *testing.T) {
	withDuplicateWorld(t, func(w *duplicateWorld) {
		client, out := must(collections.NewMapClient[string, int](w.net.Add(), "sums")), w.openLog("out")
		cell := must(collections.NewCell[int](w.node, "cell"))
		w.net.DiscoverAll(w.Context())
		must(client.Put(w.Context(), "k", 3))
		must(cell.Store(w.Context(), 3))
		held := func(o collections.Outcome[int], err error) (bool, error) { return o.OK, err }
		for name, write := range map[string]func(context.Context, int) (bool, error){
			"map":    func(ctx context.Context, n int) (bool, error) { return held(w.sums.CompareAndSwap(ctx, "k", n, n)) },
			"client": func(ctx context.Context, n int) (bool, error) { return held(client.CompareAndSwap(ctx, "k", n, n)) },
			"cell":   func(ctx context.Context, n int) (bool, error) { return held(cell.CompareAndSwap(ctx, n, n)) },
			"log": func(ctx context.Context, n int) (bool, error) {
				_, ok, err := out.AppendIf(ctx, uint64(n), 0)
				return ok, err
			},
		} {
			// The first item is declined. The condition of the second holds in its retry.
			snoozed := false
			w.work(name, func(ctx context.Context, j *collections.LogJob[int]) error {
				if snoozed {
					return errorOfWrite(write(j.ExactlyOnce(ctx, "pay"), 3))
				}
				must(write(j.ExactlyOnce(ctx, "pay"), 1))
				snoozed = j.Item().Value == 2
				if snoozed {
					return collections.Snooze(0)
				}
				return nil
			})
			w.work(name, func(ctx context.Context, j *collections.LogJob[int]) error {
				ok, err := write(j.ExactlyOnce(ctx, "pay"), 3)
				if paid := j.Item().Value == 2; ok != paid || errors.Is(err, collections.ErrSequenceForgotten) == paid {
					w.Errorf("%s: item %d returned %v, %v", name, j.Item().Value, ok, err)
				}
				return nil
			})
		}
		w.wantLogged("could not record", 0)
	})
}

func TestDeclinedWritesBelongToSourceAndLog(t *testing.T) {
	withDuplicateWorld(t, func(w *duplicateWorld) {
		must(w.sums.Put(w.Context(), "k", 1))
		run := func(expected, wantSources int, wantLast uint64) {
			w.Helper()
			lag := w.work("g", func(ctx context.Context, j *collections.LogJob[int]) error {
				return errorOfWrite(w.sums.CompareAndSwap(j.ExactlyOnce(ctx, "s"), "k", expected*j.Item().Value, 1))
			})
			sources, last := 0, uint64(0)
			for s, err := range w.sums.Sources(w.Context()) {
				sources, last = sources+1, max(last, must(s, err).Last)
			}
			if lag != 0 || sources != wantSources || last != wantLast {
				w.Errorf("the lag is %d, with %d sources up to %d", lag, sources, last)
			}
		}
		run(0, 1, 0)
		must(w.sums.DeleteSource(w.Context(), "in/g/s"))
		run(1, 1, 1)
		w.in.Close()
		time.Sleep(time.Second) // the next log has later times
		w.in = w.openLog("in")
		run(1, 2, 1)
	})
}

func TestDeclinedWriteWithUnavailableTarget(t *testing.T) {
	withDuplicateWorld(t, func(w *duplicateWorld) {
		client := must(collections.NewMapClient[string, int](w.node, "sums"))
		j := must(w.in.Workers("g").Take(w.Context(), time.Minute))
		must(client.CompareAndSwap(j.ExactlyOnce(w.Context(), "s"), "k", 1, 1))
		w.sums.Close()
		start := time.Now()
		must(0, j.Done(w.Context()))
		if took := time.Since(start); took > 6*time.Second {
			w.Errorf("Done took %v", took)
		}
		w.wantLogged("could not record", 1)
	})
}
