package collections_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// Three nodes modify the same values with every kind of write. One node runs a program that predates a field. No value
// loses that field.
func TestRolloutKeepsNewField(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		ctx, key := t.Context(), func(i int) string { return fmt.Sprint(i % 4) }
		const rounds = 12
		old := mustOpen[*collections.Map[string, priceOld]](t)(collections.NewMap[string, priceOld](net.Node(0), "m"))
		oldQueue := mustOpen[*collections.PriorityQueue[int, string, priceOld]](t)(collections.NewPriorityQueue[int, string, priceOld](net.Node(0), "q"))
		oldList := mustOpen[*collections.Vec[priceOld]](t)(collections.NewVec[priceOld](net.Node(0), "v"))
		var maps []*collections.Map[string, priceNew]
		for i := 1; i < 3; i++ {
			maps = append(maps, mustOpen[*collections.Map[string, priceNew]](t)(collections.NewMap[string, priceNew](net.Node(i), "m")))
		}
		queue := mustOpen[*collections.PriorityQueue[int, string, priceNew]](t)(collections.NewPriorityQueue[int, string, priceNew](net.Node(1), "q"))
		list := mustOpen[*collections.Vec[priceNew]](t)(collections.NewVec[priceNew](net.Node(1), "v"))
		for i := range 4 {
			mustWrite[priceNew](t)(maps[0].Put(ctx, key(i), priceNew{0, "from " + key(i)}))
			mustWrite[priceNew](t)(queue.Push(ctx, i, key(i), priceNew{i, "from " + key(i)}))
			mustWrite[priceNew](t)(list.PushBack(ctx, priceNew{i, "from " + key(i)}))
		}
		var wg sync.WaitGroup
		var mu sync.Mutex
		check := func(err error) {
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				t.Error(err)
			}
		}
		wg.Go(func() {
			for i := range rounds {
				_, err := old.Update(ctx, key(i), func(v priceOld, _ bool) (priceOld, bool) { return priceOld{v.Cents + 1}, true })
				check(err)
				_, err = old.Put(ctx, key(i+1), priceOld{i})
				check(err)
				v, _ := old.Get(key(i + 2))
				_, err = old.CompareAndSwap(ctx, key(i+2), v, priceOld{v.Cents + 1})
				check(err)
				_, err = old.Tx(ctx, func(tx *collections.Tx[string, priceOld]) error {
					v, _ := tx.Get(key(i + 3))
					tx.Put(key(i+3), priceOld{v.Cents + 1})
					return nil
				})
				check(err)
			}
		})
		wg.Go(func() {
			for i := range rounds {
				_, err := oldQueue.SetValue(ctx, key(i), priceOld{100 + i})
				check(err)
				_, err = oldQueue.Tx(ctx, func(ctx context.Context, tx *collections.PriorityQueue[int, string, priceOld]) error {
					first, err := tx.PopMax(ctx)
					if err == nil {
						_, err = tx.Push(ctx, first.Value.Priority-10, first.Value.Key, first.Value.Value)
					}
					return err
				})
				check(err)
				_, err = oldList.Set(ctx, i%4, priceOld{100 + i})
				check(err)
				_, err = oldList.Tx(ctx, func(ctx context.Context, tx *collections.Vec[priceOld]) error {
					first, err := tx.PopFront(ctx)
					if err == nil {
						_, err = tx.PushBack(ctx, first.Value)
					}
					return err
				})
				check(err)
			}
		})
		for _, m := range maps {
			wg.Go(func() {
				for i := range 2 * rounds {
					_, err := m.Update(ctx, key(i), func(v priceNew, _ bool) (priceNew, bool) { return priceNew{v.Cents + 1, v.From}, true })
					check(err)
				}
			})
		}
		wg.Wait()
		if err := maps[1].Strong(ctx); err != nil {
			t.Fatal(err)
		}
		for k, v := range maps[1].All() {
			if v.From != "from "+k {
				t.Errorf("the map has lost the field of %s: %+v", k, v)
			}
		}
		if err := queue.Strong(ctx); err != nil {
			t.Fatal(err)
		}
		for e := range queue.Ascend() {
			if e.Value.From != "from "+e.Key {
				t.Errorf("the queue has lost the field of %s: %+v", e.Key, e.Value)
			}
		}
		if err := list.Strong(ctx); err != nil {
			t.Fatal(err)
		}
		for i, v := range list.All() {
			if v.From == "" {
				t.Errorf("the list has lost the field of element %d: %+v", i, v)
			}
		}
	})
}

// A modified entry keeps its expiry, and a replaced entry does not.
func TestExpiryOfChangedEntries(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx, m := t.Context(), intMap(t, net.Node(0), "m")
		soon := collections.TTL(time.Minute)
		for k := range 8 {
			mustWrite[int](t)(m.Put(ctx, k, 1, soon))
		}
		time.Sleep(30 * time.Second)
		more := func(v int, _ bool) (int, bool) { return v + 1, true }
		mustWrite[int](t)(m.Update(ctx, 0, more))
		mustWrite[int](t)(m.CompareAndSwap(ctx, 1, 1, 2))
		mustWrite[int](t)(m.CompareAndSwap(ctx, 2, 1, 2, soon))
		mustWrite[int](t)(m.CompareAndSwap(ctx, 3, 1, 2, collections.TTL(0)))
		mustWrite[int](t)(m.Put(ctx, 4, 2))
		mustWrite[int](t)(m.Put(ctx, 5, 2, collections.TTL(0)))
		mustWrite[int](t)(m.Put(ctx, 6, 2, collections.TTL(-time.Second)))
		mustWrite[int](t)(m.Update(ctx, 8, more)) // creates the entry
		time.Sleep(31 * time.Second)
		checkEntries(t, m.All(), map[int]int{2: 2, 3: 2, 4: 2, 5: 2, 8: 1})
		time.Sleep(time.Hour)
		checkEntries(t, m.All(), map[int]int{3: 2, 4: 2, 5: 2, 8: 1})
	})
}
