package collections_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// drainOffsets completes all ready items, and returns their sorted offsets.
func drainOffsets(t *testing.T, w *paymentWorkers) (offsets []uint64) {
	for {
		leased, ok, err := w.TakeLease(t.Context(), time.Hour, 0)
		checkNoError(t, err)
		if !ok {
			slices.Sort(offsets)
			return offsets
		}
		offsets = append(offsets, leased.Item.Offset)
		checkNoError(t, w.CompleteLease(t.Context(), leased.Token))
	}
}

func TestSkippingHungItemRepeatsNothing(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		w := l.Workers("settle")
		appendAccounts(t, l, strings.Repeat("a", 12))
		hung := takeOffset(t, w, 1)
		for offset := range uint64(9) {
			checkNoError(t, takeOffset(t, w, offset+2).Done(ctx))
		}
		running := takeOffset(t, w, 11)
		for to, want := range map[uint64]collections.Move{
			1:  {From: 1, To: 1, Repeated: 9, Restarts: true, Claims: 2},
			13: {From: 1, To: 13, Skipped: 3, Restarts: true, Claims: 2},
		} {
			if got := must(w.PlanMove(ctx, collections.AtOffset(to))); got != want {
				t.Errorf("the plan is %+v, want %+v", got, want)
			}
		}
		once := collections.WithIdempotencyKey(ctx, "skip")
		if got, want := must(w.Move(once, collections.AtOffset(2))), (collections.Move{From: 1, To: 2, Skipped: 1, Claims: 1}); got != want {
			t.Errorf("the effect is %+v, want %+v", got, want)
		}
		// Offset 2 is behind the group at this point, but a repetition must not move it back.
		if got := must(w.Move(once, collections.AtOffset(2))); got.Repeated != 0 {
			t.Errorf("the repetition reports %+v", got)
		}
		checkIs(t, hung.Done(ctx), collections.ErrLost)
		checkNoError(t, running.Done(ctx))
		if got := drainOffsets(t, w); !slices.Equal(got, []uint64{12}) {
			t.Errorf("the group delivers %v, want only offset 12", got)
		}
	})
}

// After a move from any state, the group delivers exactly the items that the effect states. A forward move repeats none.
func TestMoveStatesItsEffect(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		const items = 16
		ctx, l, rng := t.Context(), c.add(), rand.New(rand.NewPCG(tier.Seed(), 0))
		appendAccounts(t, l, "abcabdaebcfabgch")
		orders := [][]collections.WorkersOption{nil, {collections.OrderBy("Account")}, {collections.OrderBy("Account"), collections.StopAtDeadLetter()}}
		for round := range 30 {
			w, stopsKeys := l.Workers("settle", orders[round%3]...), round%3 == 2
			completed, failed := make(map[uint64]bool), make(map[uint64]bool)
			var held []collections.LeaseToken
			for range 1 + rng.IntN(items) {
				leased, ok, err := w.TakeLease(ctx, time.Hour, 0)
				checkNoError(t, err)
				switch choice := rng.IntN(7); {
				case !ok:
				case choice == 0:
					held = append(held, leased.Token)
				case choice == 1:
					checkNoError(t, w.ReleaseLease(ctx, leased.Token, time.Hour))
				case choice == 2:
					failed[leased.Item.Offset] = true
					checkNoError(t, w.FailLease(ctx, leased.Token, collections.Permanent(errors.New("declined"))))
				default:
					completed[leased.Item.Offset] = true
					checkNoError(t, w.CompleteLease(ctx, leased.Token))
				}
			}
			before, to := workersInfo(t, l), 1+rng.Uint64N(items+1)
			plan, got := must(w.PlanMove(ctx, collections.AtOffset(to))), must(w.Move(ctx, collections.AtOffset(to)))
			after := workersInfo(t, l)
			want := collections.Move{From: before.Offset, To: to, Restarts: got.Restarts, Claims: before.Jobs.Taken - after.Jobs.Taken, DeadLetters: before.Jobs.Failed - after.Jobs.Failed}
			var delivered []uint64
			for offset := uint64(1); offset <= items; offset++ {
				switch passed := completed[offset] || failed[offset]; {
				case offset < to && (!passed || failed[offset] && stopsKeys):
					want.Skipped++
				case offset >= to && passed && to <= before.Offset:
					want.Repeated++
					delivered = append(delivered, offset)
				case offset >= to && !passed:
					delivered = append(delivered, offset)
				}
			}
			if got != want || plan != want {
				t.Fatalf("round %d: the effect is %+v and the plan is %+v, want %+v", round, got, plan, want)
			}
			for _, token := range held {
				_ = w.ReleaseLease(ctx, token, 0) // The move has ended some of the leases.
			}
			must(w.PurgeFailed(ctx))
			for offset := range uint64(items) {
				must(w.Retry(ctx, offset+1))
			}
			if got := drainOffsets(t, w); !slices.Equal(got, delivered) {
				t.Fatalf("round %d: after %+v, the group delivers %v, want %v", round, want, got, delivered)
			}
			must(w.Delete(ctx))
		}
	})
}
