package collections_test

import (
	"maps"
	"runtime"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// identityPairs yields n pairs (i, i), starting at zero.
func identityPairs(n int) func(yield func(int, int) bool) {
	return func(yield func(int, int) bool) {
		for i := range n {
			if !yield(i, i) {
				return
			}
		}
	}
}

// TestMillionEntries measures the figures in bench/README.md for a map with a million entries: the memory per
// entry, and the time for a new reader to catch up.
func TestMillionEntries(t *testing.T) {
	tier.Need(t, tier.Long, "it takes half a minute")
	const n = 1_000_000
	heap := func() uint64 {
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := heap()
	plain := maps.Collect(identityPairs(n))
	perPlain := float64(heap()-before) / n
	runtime.KeepAlive(plain)
	plain = nil

	net := testnet.Loopback(t, 2)
	net.DiscoverAll(t.Context())
	before = heap()
	m, err := collections.NewMap[int, int](net.Node(0), "m")
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	start := time.Now()
	o, err := m.PutAll(t.Context(), identityPairs(n))
	if err != nil || o.Value != n {
		t.Fatalf("%+v, %v", o, err)
	}
	wrote := time.Since(start)
	log := m.Status().Group.LogBytes // excluded, because compaction frees it
	per := (float64(heap()-before) - float64(log)) / n
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); { // repeated reads build the index
		m.Get(1)
	}
	perRead := (float64(heap()-before) - float64(m.Status().Group.LogBytes)) / n

	start = time.Now()
	r, err := collections.NewMapReader[int, int](net.Node(1), "m")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := r.When().Reaches(t.Context(), o.Version); err != nil {
		t.Fatal(err)
	}
	joined := time.Since(start)
	if r.Len() != n {
		t.Fatalf("the reader has %d entries", r.Len())
	}
	start = time.Now()
	for range 100 {
		for range m.All() {
			break
		}
	}
	snapshot := time.Since(start) / 100
	t.Logf("a map of a million integers: written in %v, %.0f bytes per entry plus %d MiB of log, %.0f with an index (Go map: %.0f), a reader catches up in %v, a loop starts in %v",
		wrote.Round(time.Millisecond), per, log>>20, perRead, perPlain, joined.Round(time.Millisecond), snapshot)
}
