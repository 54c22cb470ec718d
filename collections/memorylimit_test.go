package collections_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/memorytest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// limitedMaps adds nodes with memory limits, and opens a map on each.
func limitedMaps[V any](t *testing.T, net *testnet.Sim, n int, opts ...collections.Option) (heaps []memorytest.Heap, maps []*collections.Map[string, V]) {
	heaps = make([]memorytest.Heap, n)
	for i := range heaps {
		maps = append(maps, must(collections.NewMap[string, V](net.Add(heaps[i].Option), "m", append(opts, collections.ExpectMembers(n))...)))
	}
	net.DiscoverAll(t.Context())
	for _, m := range maps {
		net.WaitFor("all voters", func() bool { s := m.Status(); return s.Online && s.Group.Voters == n })
	}
	return heaps, maps
}

func TestFullMemoryRejectsOnlyAdditions(t *testing.T) {
	withSim(t, 0, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		heaps, maps := limitedMaps[int](t, net, 3)
		lock := must(collections.NewLock(net.Node(0), "l"))
		queue := must(collections.NewPriorityQueue[int, string, int](net.Node(0), "q"))
		outsider := net.Add()
		net.DiscoverAll(ctx)
		client := mustConnect[*collections.MapClient[string, int]](t)(collections.NewMapClient[string, int](outsider, "m"))
		must(queue.Push(ctx, 0, "job", 1))
		keyed := collections.WithIdempotencyKey(ctx, "once")
		must(maps[0].Put(keyed, "old", 1))
		time.Sleep(time.Minute) // the groups quiesce
		fill := func(i int) {
			heaps[i].SetMiB(200)
			net.WaitFor("the note", func() bool { return slices.Contains(net.Node(i).Status().NoteCodes, status.CodeMemoryFull) })
		}
		rejected := func(_ collections.Outcome[int], err error) {
			t.Helper()
			if !errors.Is(err, collections.ErrMemoryFull) || !errors.Is(err, collections.ErrNotApplied) || errors.Is(err, collections.ErrDiskFull) {
				t.Errorf("the write returned %v", err)
			}
		}

		fill(0)
		rejected(maps[0].Put(ctx, "rejected", 1))
		must(maps[2].Put(ctx, "old", 2))
		fill(1)
		rejected(maps[2].Put(ctx, "rejected", 1))
		rejected(client.Put(ctx, "rejected", 1))

		must(maps[0].Put(keyed, "old", 1))
		must(client.Delete(ctx, "old"))
		must(lock.Acquire(ctx))
		if err := errors.Join(must(queue.Take(ctx, time.Minute)).Done(ctx), maps[0].Strong(ctx)); err != nil || maps[0].Len() != 0 {
			t.Errorf("%d entries, %v", maps[0].Len(), err)
		}

		heaps[1].SetMiB(100)
		net.WaitFor("a write", func() bool { _, err := maps[2].Put(ctx, "new", 1); return err == nil })
	})
}

func TestWritesWaitForBriefMemoryShortage(t *testing.T) {
	withSim(t, 0, func(t *testing.T, net *testnet.Sim) {
		heaps, maps := limitedMaps[int](t, net, 3)
		for _, m := range maps[1:] { // on a member that is full, and on one that is not
			heaps[0].SetMiB(200)
			heaps[1].SetMiB(200)
			time.Sleep(1300 * time.Millisecond)
			start := time.Now()
			time.AfterFunc(500*time.Millisecond, func() { heaps[1].SetMiB(100) })
			if _, err := m.Put(t.Context(), "k", 1); err != nil || time.Since(start) < 500*time.Millisecond {
				t.Errorf("the write took %v and returned %v", time.Since(start), err)
			}
			time.Sleep(time.Minute)
		}
	})
}

// The caches of an idle map shrink when the memory becomes short. Watches and new members still get all data.
func TestCachesShrinkWithMemory(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for _, members := range []int{1, 3} {
		withSim(t, 0, func(t *testing.T, net *testnet.Sim) {
			const keys = 120
			ctx, value := t.Context(), []byte(strings.Repeat("x", 100<<10))
			heaps, maps := limitedMaps[[]byte](t, net, members, collections.ShareValues()) // the read cache holds copies
			m := maps[0]
			var resume collections.Version
			for i := range keys {
				must(m.Put(ctx, fmt.Sprint(i), value))
				m.Get("0")
				if i == keys-35 {
					resume = m.Resume()
				}
			}
			firstChange := func() collections.ChangeKind {
				for c := range m.Watch(ctx, resume) {
					return c.Kind
				}
				return 0
			}
			caches := func() map[string]int64 { return net.Node(0).Status().Memory.CacheBytes }
			time.Sleep(time.Minute)
			if c := caches(); min(c["raft_logs"], c["read_caches"]) < 11<<20 || firstChange() == collections.Reset {
				t.Errorf("with ample memory, the caches are %v", c)
			}

			heaps[0].SetMiB(194)
			net.WaitFor("small caches", func() bool {
				c := caches()
				return c["raft_logs"] <= 4<<20 && c["read_caches"] == 0 && c["recent_changes"] < 3<<20
			})
			if firstChange() != collections.Reset {
				t.Error("a watch skips the dropped changes")
			}
			late := must(collections.NewMapReader[string, []byte](net.Add(), "m"))
			net.DiscoverAll(ctx)
			net.WaitFor("the new member", func() bool { return late.Len() == keys })
		})
	}
}
