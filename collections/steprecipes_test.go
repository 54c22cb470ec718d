package collections_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

// The state machine of the manual applies the items of a recreated log, although it has seen their offsets.
func TestRecipeLedgerWithRecreatedLog(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		ctx, node, one := w.Context(), w.net.Node(0), collections.ExpectMembers(1)
		balances := must(collections.NewLog[int](node, "balances", one))
		book := bookDeposits(must(groups.Join(node, groups.KeyFrom("ledger"), newLedger, groups.ExpectMembers(1))), balances)
		var got, want []int
		for _, size := range []int{4, 6, 2} {
			in := must(collections.NewLog[int](node, "deposits", one))
			for range size / 2 {
				runUntilCrash(in.Cursor("ledger"), must(in.Append(ctx, 1, 1)).Last, book)
				want = append(want, len(want)+1, len(want)+2)
			}
			in.Close()
			time.Sleep(time.Second) // the next log has later times
		}
		for item, err := range balances.Read(ctx, collections.Oldest(), collections.Next()) {
			got = append(got, must(item, err).Value)
		}
		if !slices.Equal(got, want) {
			w.Errorf("the balances are %v, want %v", got, want)
		}
	})
}

// TestRecipeRewindAndRebuild follows the instructions of docs/guide/exactly-once.md.
func TestRecipeRewindAndRebuild(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		ctx := w.Context()
		count := func(ctx context.Context, batch []collections.Item[int]) error { return w.add(ctx, "count", len(batch)) }
		must(w.log.Append(ctx, make([]int, 10)...))
		must(0, w.runCursor(3, count))

		must(w.log.Append(ctx, 0, 0))
		must(0, w.log.Cursor("c").Seek(ctx, collections.Oldest()))
		if err := w.runCursor(4, count); !errors.Is(err, collections.ErrAlreadyFinished) {
			w.Errorf("after a rewind, Run returned %v", err)
		}
		must(0, w.runCursor(4, func(ctx context.Context, batch []collections.Item[int]) error {
			if err := count(ctx, batch); !errors.Is(err, collections.ErrAlreadyFinished) {
				return err
			}
			return nil
		}))
		w.wantSum("count", 12)

		must(w.sums.Clear(ctx))
		must(w.sums.DeleteSource(ctx, "cursor:in/c"))
		must(0, w.log.Cursor("c").Seek(ctx, collections.Oldest()))
		must(0, w.runCursor(5, count))
		w.wantSum("count", 12)
	})
}
