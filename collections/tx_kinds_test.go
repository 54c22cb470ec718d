package collections_test

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

const txRounds = 12 // transactions per node

// runOnAll runs txRounds transactions on each handle, concurrently across handles.
func runOnAll[H interface{ Strong(context.Context) error }](t *testing.T, handles []H, tx func(H) (collections.Version, error)) {
	t.Helper()
	var wg sync.WaitGroup
	for _, h := range handles {
		if err := h.Strong(t.Context()); err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			for range txRounds {
				if _, err := tx(h); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

// Each transaction moves the first element to the end. No move is lost or applied twice, so the list is rotated by the
// number of transactions.
func TestTxOnVec(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		var vs []*collections.Vec[int]
		for _, node := range net.Nodes() {
			vs = append(vs, mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](node, "v")))
		}
		mustWrite[int](t)(vs[0].Extend(t.Context(), 0, 1, 2, 3, 4, 5, 6))
		runOnAll(t, vs, func(v *collections.Vec[int]) (collections.Version, error) {
			return v.Tx(t.Context(), func(ctx context.Context, tx *collections.Vec[int]) error {
				first, err := tx.PopFront(ctx)
				if err != nil {
					return err
				}
				if _, err = tx.PushBack(ctx, first.Value); err != nil {
					return err
				}
				if last, _ := tx.Back(); last != first.Value || tx.Len() != 7 {
					t.Errorf("the transaction does not see its own writes: %d elements, the last is %d", tx.Len(), last)
				}
				return nil
			})
		})
		if err := vs[1].Strong(t.Context()); err != nil {
			t.Fatal(err)
		}
		want := []int{0, 1, 2, 3, 4, 5, 6}
		shift := 3 * txRounds % len(want)
		want = slices.Concat(want[shift:], want[:shift])
		var got []int
		for _, x := range vs[1].All() {
			got = append(got, x)
		}
		if !slices.Equal(got, want) {
			t.Errorf("after %d moves: %v, want %v", 3*txRounds, got, want)
		}
	})
}

// Each transaction pops the lowest entry and pushes it back with a higher priority value.
func TestTxOnQueue(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		var qs []*collections.PriorityQueue[int, string, int]
		for _, node := range net.Nodes() {
			qs = append(qs, mustOpen[*collections.PriorityQueue[int, string, int]](t)(collections.NewPriorityQueue[int, string, int](node, "q")))
		}
		for i, key := range []string{"a", "b", "c"} {
			mustWrite[int](t)(qs[0].Push(t.Context(), i, key, 0))
		}
		runOnAll(t, qs, func(q *collections.PriorityQueue[int, string, int]) (collections.Version, error) {
			return q.Tx(t.Context(), func(ctx context.Context, tx *collections.PriorityQueue[int, string, int]) error {
				job, err := tx.PopMin(ctx)
				if err != nil {
					return err
				}
				_, err = tx.Push(ctx, job.Value.Priority+10, job.Value.Key, job.Value.Value+1)
				return err
			})
		})
		if err := qs[2].Strong(t.Context()); err != nil {
			t.Fatal(err)
		}
		n := 0
		for e := range qs[2].Ascend() {
			if e.Priority/10 != e.Value {
				t.Errorf("%+v was put back %d times", e, e.Value)
			}
			n += e.Value
		}
		if n != 3*txRounds {
			t.Errorf("%d jobs were put back, want %d", n, 3*txRounds)
		}
	})
}

// Each transaction moves a mark to the other side. The mark is always on exactly one side.
func TestTxOnSet(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		var ss []*collections.Set[string]
		for _, node := range net.Nodes() {
			ss = append(ss, mustOpen[*collections.Set[string]](t)(collections.NewSet[string](node, "s")))
		}
		mustWrite[string](t)(ss[0].Add(t.Context(), "left"))
		runOnAll(t, ss, func(s *collections.Set[string]) (collections.Version, error) {
			return s.Tx(t.Context(), func(ctx context.Context, tx *collections.Set[string]) error {
				from, to := "left", "right"
				if tx.Has(to) {
					from, to = to, from
				}
				if gone, err := tx.Remove(ctx, from); err != nil || !gone.OK {
					t.Errorf("the mark is not %s: %v", from, err)
				}
				_, err := tx.Add(ctx, to)
				return err
			})
		})
		if err := ss[1].Strong(t.Context()); err != nil {
			t.Fatal(err)
		}
		if ss[1].Len() != 1 || ss[1].Has("left") != (3*txRounds%2 == 0) {
			t.Errorf("%d marks, left: %v", ss[1].Len(), ss[1].Has("left"))
		}
	})
}

// A failed transaction writes nothing, even if its function ignores errors. A transaction does not see expired entries.
func TestAbortedTxWritesNothing(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		s := mustOpen[*collections.Set[float64]](t)(collections.NewSet[float64](net.Node(0), "s"))
		var kept *collections.Set[float64]
		for name, do := range map[string]func(ctx context.Context, tx *collections.Set[float64]) error{
			"an error": func(context.Context, *collections.Set[float64]) error { return errors.New("no") },
			"NaN": func(ctx context.Context, tx *collections.Set[float64]) error {
				tx.Add(ctx, math.NaN())
				return nil
			},
			"a write through the outer handle": func(ctx context.Context, _ *collections.Set[float64]) error {
				s.Add(ctx, 5)
				return nil
			},
			"a nested transaction": func(ctx context.Context, tx *collections.Set[float64]) error {
				tx.Tx(ctx, func(context.Context, *collections.Set[float64]) error { return nil })
				return nil
			},
		} {
			_, err := s.Tx(t.Context(), func(ctx context.Context, tx *collections.Set[float64]) error {
				kept = tx
				mustWrite[float64](t)(tx.Add(ctx, 1))
				return do(ctx, tx)
			})
			if !errors.Is(err, collections.ErrNotApplied) || s.Len() != 0 {
				t.Errorf("%s: %v, %d elements", name, err, s.Len())
			}
		}
		if _, err := kept.Add(t.Context(), 2); !errors.Is(err, collections.ErrNotApplied) || s.Len() != 0 {
			t.Errorf("after the transaction: %v, %d elements", err, s.Len())
		}
		mustWrite[float64](t)(s.Add(t.Context(), 3, collections.TTL(time.Second)))
		mustWrite[float64](t)(s.Add(t.Context(), 4))
		time.Sleep(time.Second + time.Millisecond)
		if _, err := s.Tx(t.Context(), func(ctx context.Context, tx *collections.Set[float64]) error {
			if tx.Has(3) || !tx.Has(4) || tx.Len() != 1 {
				t.Errorf("3: %v, 4: %v, %d elements", tx.Has(3), tx.Has(4), tx.Len())
			}
			again, err := tx.Add(ctx, 3)
			if !again.OK {
				t.Error("an expired element is still present")
			}
			return err
		}); err != nil || s.Len() != 2 {
			t.Errorf("%v, %d elements", err, s.Len())
		}
	})
}
