package collections_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// After a write with a step has failed, the attempt may repeat that write. It may use the step for a different write if
// and only if no failure had an unknown outcome. Otherwise the different write has no effect and the attempt fails,
// even if the handler ignores the error. In all cases, the step has the effect of exactly one write.
func TestStepAfterFailedWrite(t *testing.T) {
	const notApplied, unknown = "not applied", "unknown"
	histories := [][]string{
		{notApplied}, {unknown},
		{notApplied, notApplied}, {notApplied, unknown}, {unknown, notApplied}, {unknown, unknown},
	}
	t.Parallel()
	forEachConsumer(t, func(w *stepWorld, process func(func(context.Context) error) bool) {
		must(collections.NewMap[string, int](w.net.Node(0), "other", collections.ExpectMembers(1)))
		other := must(collections.NewMapClient[string, int](w.net.Node(1), "other"))
		w.net.SetLinks(testnet.Link{Delay: time.Millisecond})

		type write struct {
			target *collections.MapClient[string, int]
			method string
			key    string
			value  int
		}
		send := func(ctx context.Context, x write) error {
			_, _, err := methodCall{x.method, x.key, x.value}.on(ctx, x.target)
			return err
		}
		first := write{w.sums, "Add", "a", 1}
		for name, second := range map[string]write{
			"the same write":     first,
			"another value":      {w.sums, "Add", "a", 2},
			"another key":        {w.sums, "Add", "b", 1},
			"another method":     {w.sums, "Put", "a", 1},
			"another collection": {other, "Add", "a", 1},
		} {
			for _, history := range histories {
				what := fmt.Sprintf("%s after %q", name, history)
				must(w.sums.Clear(w.Context()))
				must(other.Clear(w.Context()))
				isReuse := second != first && slices.Contains(history, unknown)
				attempts := 0
				finished := process(func(ctx context.Context) error {
					attempts++
					step := collections.Step(ctx, "s")
					if attempts > 1 {
						return send(step, first)
					}
					// The first step of an attempt may read its source, which must not cause the failures below.
					must(w.sums.Delete(collections.Step(ctx, "prepare"), "a"))
					for _, failure := range history {
						if failure == unknown {
							loseResponse(w.T, step, first.target, methodCall{first.method, first.key, first.value})
							continue
						}
						canceled, cancel := context.WithCancel(step)
						cancel()
						checkIs(w.T, send(canceled, first), collections.ErrNotApplied, context.Canceled)
					}
					err := send(step, second)
					if isReuse && !errors.Is(err, collections.ErrStepReused) || !isReuse && err != nil {
						w.Errorf("%s: got the error %v, want ErrStepReused: %v", what, err, isReuse)
					}
					return nil
				})

				applied, wantAttempts := second, 1
				if isReuse {
					applied, wantAttempts = first, 2
				}
				if !finished || attempts != wantAttempts {
					w.Errorf("%s: finished is %v after %d attempts, want %d attempts", what, finished, attempts, wantAttempts)
				}
				value, _, err := applied.target.Get(w.Context(), applied.key)
				entries := must(w.sums.Len(w.Context())) + must(other.Len(w.Context()))
				if value != applied.value || entries != 1 || err != nil {
					w.Errorf("%s: got the value %d, %v and %d entries; want only %d", what, value, err, entries, applied.value)
				}
			}
		}
	})
}
