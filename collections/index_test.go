package collections

import (
	"maps"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/testnet"
)

// A map that is only written has no index. Repeated reads build a complete index during concurrent writes. The index is
// dropped when the last handle that can use it is closed.
func TestIndexIsBuiltDuringWrites(t *testing.T) {
	t.Parallel()
	const n = 5_000
	net := testnet.Loopback(t, 1)
	m, err := NewMap[int, int](net.Node(0), "m")
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	json, err := NewMap[JSON, JSON](net.Node(0), "m")
	if err != nil {
		t.Fatal(err)
	}
	defer json.Close()
	indexes := func() (all []*index) {
		json.core.(*member).inspect(func(m *stateMachine) { all = m.indexes() })
		return all
	}
	entries := func(yield func(int, int) bool) {
		for k := 0; k < n && yield(k, 0); k++ {
		}
	}
	if _, err := m.PutAll(t.Context(), entries); err != nil {
		t.Fatal(err)
	}
	if _, ok := m.Get(1); !ok || len(indexes()) > 0 {
		t.Fatalf("after one read: %v, %d indexes", ok, len(indexes()))
	}
	done := make(chan error)
	go func() {
		var err error
		for k := 0; k < n && err == nil; k += 10 {
			if k%20 == 0 {
				_, err = m.Put(t.Context(), k, k+1)
			} else {
				_, err = m.Delete(t.Context(), k)
			}
		}
		done <- err
	}()
	whole := func() bool {
		all := indexes()
		return len(all) == 1 && all[0].complete.Load()
	}
	for end := time.Now().Add(time.Minute); !whole(); {
		m.Get(1)
		if time.Now().After(end) {
			t.Fatal("no index was built")
		}
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	for k := range n {
		want, has := 0, true
		if k%20 == 0 {
			want = k + 1
		} else if k%10 == 0 {
			has = false
		}
		if v, ok := m.Get(k); v != want || ok != has {
			t.Fatalf("%d has %d, %v; want %d, %v", k, v, ok, want, has)
		}
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if x := indexes(); len(x) > 0 {
		t.Errorf("%d indexes are left", len(x))
	}
}

// A table that outgrows the full index gets a bounded index of its hot keys. Reads stay correct while it is rebuilt.
func TestHotIndex(t *testing.T) {
	full, hot := maxFullIndex, maxHotIndex
	t.Cleanup(func() { maxFullIndex, maxHotIndex = full, hot })
	const n, hotLimit = 4000, 200
	maxFullIndex, maxHotIndex = n/2*indexEntryOverhead, hotLimit*2*indexEntryOverhead
	net := testnet.Loopback(t, 1)
	m, err := NewMap[int, int](net.Node(0), "m")
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	model := make(map[int]int)
	put := func(from, to, value int) {
		entries := make(map[int]int)
		for k := from; k < to; k++ {
			entries[k], model[k] = value, value
		}
		if _, err := m.PutAll(t.Context(), maps.All(entries)); err != nil {
			t.Fatal(err)
		}
	}
	check := func(from, to int) {
		for k := from; k < to; k++ {
			want, has := model[k]
			if v, ok := m.Get(k); v != want || ok != has {
				t.Fatalf("%d has %d, %v; want %d, %v", k, v, ok, want, has)
			}
		}
	}
	// awaitIndexed reads keys until the only index has all of them.
	awaitIndexed := func(from, to int, hotOnly bool) {
		net.WaitFor("the index", func() (indexed bool) {
			for range 100 {
				check(from, to)
			}
			m.core.(*member).inspect(func(m *stateMachine) {
				if all := m.indexes(); len(all) == 1 && all[0].complete.Load() && all[0].hotOnly == hotOnly {
					entries := all[0].values.(*indexMapOf[int, int]).entries
					indexed = !hotOnly || len(entries) <= hotLimit
					for k := from; k < to; k++ {
						_, ok := entries[k]
						indexed = indexed && ok
					}
				}
			})
			return indexed
		})
	}
	put(0, 100, 1)
	awaitIndexed(0, 100, false)
	put(100, n, 2)
	for round := range 5 {
		first := round * 500
		awaitIndexed(first, first+16, true)
		put(first+8, first+300, round+3)
		if _, err := m.Delete(t.Context(), first); err != nil {
			t.Fatal(err)
		}
		delete(model, first)
		check(0, n+1)
	}
	if _, err := m.Clear(t.Context()); err != nil {
		t.Fatal(err)
	}
	clear(model)
	check(0, n)
}
