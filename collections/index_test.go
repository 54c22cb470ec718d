package collections

import (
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
		json.core.(*collection).inspect(func(m *stateMachine) { all = m.indexes() })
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
