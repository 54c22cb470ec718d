package collections_test

import (
	"context"
	"iter"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// The tests run on a simulated network in virtual time, so these timeouts from the specification cost no real time.
const (
	onlineTimeout = 10 * time.Second
	writeTimeout  = 2 * time.Second
)

// withNet runs a test on n simulated nodes that have discovered each other.
func withNet(t *testing.T, n int, do func(t *testing.T, net *testnet.Net)) {
	t.Helper()
	withSim(t, n, func(t *testing.T, net *testnet.Sim) { do(t, net.Net) })
}

// withSim is like withNet, but also lets the test inject faults.
func withSim(t *testing.T, n int, do func(t *testing.T, net *testnet.Sim)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, n)
		net.DiscoverAll(t.Context())
		do(t, net)
	})
}

// handle holds the methods that all collections have.
type handle interface {
	When() *collections.When
	Close() error
	Len() int
	Version() collections.Version
}

// waitOnline fails the test unless the collection comes online in time.
func waitOnline(t *testing.T, h handle) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), onlineTimeout)
	defer cancel()
	if err := h.When().Online(ctx); err != nil {
		t.Fatal(err)
	}
}

// mustOpen returns a function that checks the result of opening a collection, waits until it is online, and closes it
// when the test finishes.
//
//go:noinline
func mustOpen[H handle](t *testing.T) func(h H, err error) H {
	return func(h H, err error) H {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { h.Close() })
		waitOnline(t, h)
		return h
	}
}

// mustWrite returns a function that returns the outcome of a write, and fails the test if the write failed.
//
//go:noinline
func mustWrite[T any](t *testing.T) func(o collections.Outcome[T], err error) collections.Outcome[T] {
	return func(o collections.Outcome[T], err error) collections.Outcome[T] {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
}

// waitVersion waits until the handles have applied a version.
func waitVersion(t *testing.T, v collections.Version, on ...handle) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), writeTimeout)
	defer cancel()
	for i, h := range on {
		if err := h.When().Reaches(ctx, v); err != nil {
			t.Fatalf("handle %d: %v", i, err)
		}
	}
}

func checkEntries[K comparable, V comparable](t *testing.T, got iter.Seq2[K, V], want map[K]V) {
	t.Helper()
	if m := maps.Collect(got); !maps.Equal(m, want) {
		t.Errorf("got %v, want %v", m, want)
	}
}

func intMap(t *testing.T, node *mosaik.Network, name string) *collections.Map[int, int] {
	t.Helper()
	return mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](node, name))
}

func intMapReader(t *testing.T, node *mosaik.Network, name string) *collections.MapReader[int, int] {
	t.Helper()
	return mustOpen[*collections.MapReader[int, int]](t)(collections.NewMapReader[int, int](node, name))
}

// spec: collections/map/smoke_no_catchup
func TestMapSmoke(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		m := intMap(t, net.Node(0), "m")
		r := intMapReader(t, net.Node(1), "m")
		if _, ok := r.Get(1); ok || r.Len() != 0 || r.Has(1) {
			t.Error("a new map is not empty")
		}
		put := mustWrite[int](t)
		if o := put(m.Put(ctx, 1, 10)); o.OK || o.Value != 0 {
			t.Errorf("first put: %+v", o)
		}
		o := put(m.Put(ctx, 1, 11))
		if !o.OK || o.Value != 10 {
			t.Errorf("second put: %+v", o)
		}
		waitVersion(t, o.Version, r)
		checkEntries(t, r.All(), map[int]int{1: 11})
		o = put(m.PutAll(ctx, maps.All(map[int]int{-2: 20, 3: 30, 300: 40})))
		if o.Value != 3 {
			t.Errorf("put all: %+v", o)
		}
		waitVersion(t, o.Version, r)
		if keys := slices.Collect(r.Keys()); !slices.Equal(keys, []int{-2, 1, 3, 300}) {
			t.Errorf("keys: %v", keys)
		}
		if values := slices.Collect(r.Values()); !slices.Equal(values, []int{20, 11, 30, 40}) {
			t.Errorf("values: %v", values)
		}
		checkEntries(t, r.Range(1, 300), map[int]int{1: 11, 3: 30})
		o = put(m.Delete(ctx, 3))
		if !o.OK || o.Value != 30 {
			t.Errorf("delete: %+v", o)
		}
		o = put(m.Clear(ctx))
		waitVersion(t, o.Version, r)
		if o.Value != 3 || r.Len() != 0 || m.Len() != 0 {
			t.Errorf("clear: %+v, then %d and %d entries", o, m.Len(), r.Len())
		}
	})
}
