package collections_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
	"unsafe"
	"weak"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/memorytest"
	"github.com/mosaik-go/mosaik/internal/testutil/slowdisk"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// Watchers and indexes do not keep a released state in memory, and the handle closes although the snapshot never arrives.
func TestReleasedStateIsFreed(t *testing.T) {
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		var heap memorytest.Heap
		net.Add(heap.Option)
		net.DiscoverAll(ctx)
		retention := collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 2, MaxEntries: 10, Chunk: 50_000}))
		writer := must(collections.NewMap[int, string](net.Node(0), "m", retention))
		late := must(collections.NewMap[int, string](net.Node(1), "m", retention, collections.Observer()))
		value := strings.Repeat("v", 50_000)
		for key := -3; key <= 0; key++ {
			must(late.Put(ctx, key, value))
		}
		must(late.Put(ctx, 1, "")) // a watcher keeps its latest change
		go late.Watch(ctx, 0)(func(collections.Change[int, string]) bool { return true })
		go late.WatchKey(ctx, 1, 0)(func(collections.Change[int, string]) bool { return true })
		go late.Watch(ctx, 0)(func(collections.Change[int, string]) bool { <-ctx.Done(); return false })
		var row weak.Pointer[byte]
		net.WaitFor("an index, which shares the memory of the row", func() bool {
			a, _ := late.Get(0)
			b, _ := late.Get(0)
			row = weak.Make(unsafe.StringData(a))
			return unsafe.StringData(a) == unsafe.StringData(b)
		})

		net.Isolate(1)
		net.Reset(0, 1)
		net.WaitFor("the end of the bond", func() bool { return len(writer.Status().Group.Bonds) == 0 })
		for i := range 30 {
			must(writer.Put(ctx, i, value))
		}
		net.WaitFor("a compaction", func() bool { return writer.Status().Group.LogCut })
		heap.SetMiB(200)
		net.SetLink(0, 1, testnet.Link{Bandwidth: 20_000})
		net.Heal()
		time.Sleep(20 * time.Second) // the fetch takes more than a minute
		net.Isolate(1)
		runtime.GC()
		if row.Value() != nil {
			t.Errorf("the old state is still in memory: %s", net.Node(1).Status().Groups[0].Reason)
		}
		if late.Status().Online {
			t.Error("the map is online")
		}
		closed := make(chan error, 1)
		go func() { closed <- late.Close() }()
		net.WaitFor("Close", func() bool { return len(closed) > 0 })
	})
}

// A watch whose first elements are interrupted by a snapshot continues with a Reset, and is ready only after the new elements.
func TestSnapshotInterruptsSlowWatch(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withSim(t, 0, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		heaps, maps := limitedMaps[string](t, net, 3)
		fill := func(prefix string) {
			must(maps[0].Clear(ctx))
			for i := range 20 {
				must(maps[0].Put(ctx, fmt.Sprint(prefix, i), strings.Repeat("v", 400_000)))
			}
		}
		fill("old")
		net.WaitFor("the old elements", func() bool { return maps[2].Len() == 20 })
		replace := sync.OnceFunc(func() {
			heaps[0].SetMiB(194)
			heaps[1].SetMiB(194)
			net.Isolate(2)
			net.Reset(0, 2)
			net.Reset(1, 2)
			time.Sleep(5 * time.Second)
			fill("new")
			time.Sleep(3 * time.Second) // the status shows the size of the log once per second
			for _, m := range maps[:2] {
				net.WaitFor("a compaction", func() bool { return m.Status().Group.LogBytes < 5<<20 })
			}
			net.Heal()
			net.WaitFor("the snapshot", func() bool { _, ok := maps[2].Get("new19"); return ok })
		})
		var seen string
		for c := range maps[2].Watch(collections.WithReady(ctx), 0) {
			replace()
			if c.Kind == collections.Ready {
				break
			}
			seen += (c.Key + "|")[:1]
		}
		if strings.TrimLeft(seen, "o") != "|"+strings.Repeat("n", 20) {
			t.Errorf("the watch has delivered %s", seen)
		}
	})
}

// A slow watch does not keep deleted data in a full memory.
func TestFullMemoryInterruptsSlowWatch(t *testing.T) {
	for heap, complete := range map[int64]bool{100: true, 200: false} {
		withSim(t, 0, func(t *testing.T, net *testnet.Sim) {
			heaps, maps := limitedMaps[string](t, net, 1)
			for i := range 10 {
				must(maps[0].Put(t.Context(), fmt.Sprint(i), strings.Repeat("v", 200_000)))
			}
			heaps[0].SetMiB(heap)
			seen := 0
			for c := range maps[0].Watch(t.Context(), 0) {
				if c.Key == "" {
					break
				}
				seen++
				must(maps[0].Clear(t.Context()))
				time.Sleep(3 * time.Second)
			}
			if complete != (seen == 10) {
				t.Errorf("with a heap of %d MiB, the watch has delivered %d elements", heap, seen)
			}
		})
	}
}

// A restart must not load deleted data, because other collections may use its memory by then.
func TestSnapshotAfterLargeDeletion(t *testing.T) {
	withSim(t, 0, func(t *testing.T, net *testnet.Sim) {
		registry := prometheus.NewRegistry()
		n := net.Add(new(memorytest.Heap).Option, mosaik.WithMetrics(registry))
		m := must(collections.NewMap[int, string](n, "m", collections.WithStorage(slowdisk.New())))
		written := func() (sum float64) {
			time.Sleep(time.Minute)
			for _, f := range must(registry.Gather()) {
				if strings.HasSuffix(f.GetName(), "snapshots_written_total") {
					for _, x := range f.GetMetric() {
						sum += x.GetCounter().GetValue()
					}
				}
			}
			return sum
		}
		for i := range 9 {
			must(m.Put(t.Context(), i, string(make([]byte, 500_000))))
		}
		before := written()
		must(m.Clear(t.Context()))
		if after := written(); after != before+1 {
			t.Errorf("the number of snapshots went from %v to %v", before, after)
		}
	})
}
