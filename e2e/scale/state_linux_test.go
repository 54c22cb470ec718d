package scale

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/testnet"
)

type largeMap = collections.Map[uint64, string]

// value makes an entry of about 200 bytes.
var value = strings.Repeat("v", 196)

// fill writes the keys from 0 to count-1.
func fill[V any](ctx context.Context, m *collections.Map[uint64, V], count uint64, value V) {
	const batch = 10_000
	for first := uint64(0); first < count; first += batch {
		must(m.PutAll(ctx, func(yield func(uint64, V) bool) {
			for key := first; key < min(first+batch, count) && yield(key, value); key++ {
			}
		}))
	}
}

// awaitEntries waits until a replica has caught up.
func (c *cluster) awaitEntries(m *largeMap, count uint64) {
	c.WaitFor("all entries", func() bool { return m.Status().Online && uint64(m.Len()) >= count })
}

// BenchmarkLargeMap fills a map on three nodes with stores, while another caller measures the longest write. It then
// restarts a member and adds a fourth. Run it with -benchtime 1x.
func BenchmarkLargeMap(b *testing.B) {
	for _, count := range []uint64{100_000, 1_000_000, 5_000_000} {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			ctx, c := b.Context(), startCluster(b, true, nil)
			all, leader := openMap[uint64, string](c)
			heap, start := liveHeap(), time.Now()
			var slowest, slowestInSnapshot time.Duration
			var prober sync.WaitGroup
			probing, stop := context.WithCancel(ctx)
			prober.Go(func() {
				for ; probing.Err() == nil; time.Sleep(10 * time.Millisecond) {
					inSnapshot, at := c.writesSnapshot(), time.Now()
					must(leader.Put(ctx, 0, value))
					took := time.Since(at)
					slowest = max(slowest, took)
					if inSnapshot || c.writesSnapshot() {
						slowestInSnapshot = max(slowestInSnapshot, took)
					}
				}
			})
			fill(ctx, leader, count, value)
			b.ReportMetric(time.Since(start).Seconds(), "fill-s")
			awaitIdleDisk()
			stop()
			prober.Wait()
			b.ReportMetric(float64(slowest.Milliseconds()), "slowest-write-ms")
			b.ReportMetric(float64(slowestInSnapshot.Milliseconds()), "slowest-in-snapshot-ms")
			b.ReportMetric((liveHeap()-heap)/members/mebibyte, "heap-MiB/node")

			written, start := bytesWritten(), time.Now()
			joined := must(collections.NewMap[uint64, string](c.add(), "m"))
			c.awaitEntries(joined, count)
			b.ReportMetric(time.Since(start).Seconds(), "join-s")
			awaitIdleDisk()
			b.ReportMetric((bytesWritten()-written)/mebibyte, "join-written-MiB")
			c.Kill(members)

			follower := (c.IndexOf(leader.Status().Group.Leader) + 1) % members
			c.Kill(follower)
			all[follower] = nil
			start = time.Now()
			c.awaitEntries(must(collections.NewMap[uint64, string](c.Restart(follower), "m")), count)
			b.ReportMetric(time.Since(start).Seconds(), "restart-s")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// writesSnapshot reports whether any store has an incomplete snapshot file.
func (c *cluster) writesSnapshot() bool {
	return len(must(filepath.Glob(filepath.Join(c.dir, "*", "images", "*", "*.new")))) > 0
}

// awaitIdleDisk waits until snapshots and compactions have finished.
func awaitIdleDisk() {
	const idle = 8 * mebibyte // above what a few small writes cause
	for before := -float64(idle); bytesWritten()-before >= idle; time.Sleep(1500 * time.Millisecond) {
		before = bytesWritten()
	}
}

// BenchmarkLargeMapGet reads 1,000 keys, and then all keys, of a map with a million entries on one node with a store.
// Run it without -benchtime 1x, which would time a single read.
func BenchmarkLargeMapGet(b *testing.B) { benchmarkGet(b, value) }

// BenchmarkLargeMapGetArray is like BenchmarkLargeMapGet for values that the cache has to copy, so only some of them fit.
func BenchmarkLargeMapGetArray(b *testing.B) { benchmarkGet(b, [196]byte{}) }

func benchmarkGet[V any](b *testing.B, value V) {
	const count = 1_000_000
	store := must(pebble.Open(b.TempDir()))
	b.Cleanup(func() { store.Close() })
	net := testnet.Loopback(b, 1, testnet.Nodes(mosaik.WithStorage(store)))
	heap := liveHeap()
	m := must(collections.NewMap[uint64, V](net.Node(0), "m", collections.ExpectMembers(1)))
	fill(b.Context(), m, count, value)
	awaitIdleDisk()
	b.Logf("before the first read: %.0f MiB of heap", (liveHeap()-heap)/mebibyte)
	for _, keys := range []uint64{1000, count} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			r := rand.New(rand.NewPCG(1, 2))
			get := func() {
				if _, ok := m.Get(r.Uint64N(keys) * (count / keys)); !ok {
					b.Fatal("an entry is missing")
				}
			}
			for range 3 * count { // repeated reads build the index
				get()
			}
			for b.Loop() {
				get()
			}
			b.ReportMetric((liveHeap()-heap)/mebibyte, "heap-MiB")
		})
	}
}
