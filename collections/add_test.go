package collections_test

import (
	"errors"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// Concurrent Adds from all nodes are all counted.
func TestAdd(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		var ms []*collections.Map[int, int]
		for i := range 3 {
			ms = append(ms, mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](net.Node(i), "m")))
		}
		var wg sync.WaitGroup
		for _, m := range ms {
			for range 5 {
				wg.Go(func() {
					for range 10 {
						if _, err := m.Add(t.Context(), 1, 2); err != nil {
							t.Error(err)
						}
					}
				})
			}
		}
		wg.Wait()
		if o, err := ms[0].Add(t.Context(), 1, -100); err != nil || o.Value != 200 || !o.OK {
			t.Errorf("%+v, %v", o, err)
		}
		if o, err := ms[0].Add(t.Context(), 1, math.MaxInt); !errors.Is(err, collections.ErrOverflow) || !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("overflowing Add: %+v, %v", o, err)
		}
		if v, _ := ms[0].Get(1); v != 200 {
			t.Errorf("sum after the overflow = %d, want 200", v)
		}
	})
}

// A map that cannot be converted yet rejects Add, and accepts Put.
func TestAddBeforeConversion(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		joinAsV2(t, net.Node(1), "map", replica.KindTable, "m")
		m := openCounters(t, net.Node(0))
		_, err := m.Add(t.Context(), "k", 1)
		checkIs(t, err, groups.ErrUnsupportedByMember, collections.ErrNotApplied)
		expect(t, "0 false")(brief(m.Put(t.Context(), "k", 1)))
	})
}

// Add accepts only number types, and keeps the expiry of an existing entry.
func TestAddTypes(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		texts := mustOpen[*collections.Map[string, string]](t)(collections.NewMap[string, string](net.Node(0), "texts"))
		if _, err := texts.Add(t.Context(), "a", "b"); !errors.Is(err, collections.ErrNotNumbers) || !errors.Is(err, collections.ErrNotApplied) || texts.Len() != 0 {
			t.Errorf("Add on strings: got %v, want ErrNotNumbers", err)
		}
		spans := mustOpen[*collections.Map[string, time.Duration]](t)(collections.NewMap[string, time.Duration](net.Node(0), "spans"))
		mustWrite[time.Duration](t)(spans.Add(t.Context(), "a", time.Second, collections.TTL(time.Minute)))
		time.Sleep(40 * time.Second)
		if o := mustWrite[time.Duration](t)(spans.Add(t.Context(), "a", time.Second, collections.TTL(time.Minute))); o.Value != 2*time.Second {
			t.Errorf("%+v", o)
		}
		time.Sleep(21 * time.Second)
		if v, ok := spans.Get("a"); ok {
			t.Errorf("%v has not expired a minute after it was created", v)
		}
		plain := mustOpen[*collections.Map[collections.JSON, collections.JSON]](t)(collections.NewMap[collections.JSON, collections.JSON](net.Node(1), "spans"))
		if o := mustWrite[collections.JSON](t)(plain.Add(t.Context(), `"a"`, `7`)); o.Value != "7" {
			t.Errorf("as JSON: %+v", o)
		}
		cell := mustOpen[*collections.Cell[float64]](t)(collections.NewCell[float64](net.Node(0), "c"))
		mustWrite[float64](t)(cell.Add(t.Context(), 0.5))
		for _, n := range []float64{math.Inf(1), math.NaN()} {
			if _, err := cell.Add(t.Context(), n); !errors.Is(err, collections.ErrOverflow) {
				t.Errorf("Add(%v): got %v, want ErrOverflow", n, err)
			}
		}
		if v, _ := cell.Load(); v != 0.5 {
			t.Errorf("cell = %v, want 0.5", v)
		}
	})
}
