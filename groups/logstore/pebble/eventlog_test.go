package pebble_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// A log keeps its items, cursors, worker groups and sources when all nodes lose power.
func TestEventLogSurvivesPowerLoss(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		net := vtime.Net(t, 3)
		disks := []*vfs.MemFS{vfs.NewCrashableMem(), vfs.NewCrashableMem(), vfs.NewCrashableMem()}
		stores, logs := make([]logstore.Store, 3), make([]*collections.Log[[]byte], 3)
		start := func() {
			net.DiscoverAll(ctx)
			for i := range logs {
				var err error
				stores[i] = open(t, "store", pebble.WithFS(disks[i]), pebble.WithMemTable(1<<20))
				logs[i], err = collections.NewLog[[]byte](net.Node(i), "events", collections.ExpectMembers(3), collections.KeepBytes(1<<20),
					collections.WithStorage(stores[i]), collections.WithGroup(fastBootstrap, smallLog))
				check(err)
			}
		}
		stop := func() {
			for i := range logs {
				crashed := disks[i].CrashClone(vfs.CrashCloneCfg{})
				net.Kill(i)
				stores[i].Close()
				disks[i] = crashed
			}
		}
		start()
		defer stop()

		const items = 150
		value := func(n uint64) []byte { return append(binary.BigEndian.AppendUint64(nil, n), make([]byte, 10_000)...) }
		for n := uint64(1); n <= items; n++ {
			_, err := logs[n%3].AppendFrom(ctx, "file", n, value(n))
			check(err)
		}
		check(logs[0].Cursor("audit").Commit(ctx, collections.Item[[]byte]{Offset: 99}))
		job, err := logs[1].Workers("w", collections.StartAt(collections.AtOffset(120))).Take(ctx, time.Minute)
		check(err)
		check(job.Done(ctx))
		before, err := logs[0].Info(ctx)
		check(err)
		net.WaitFor("a compacted log", func() bool { return logs[0].Status().Group.LogCut })

		stop()
		for i := range logs {
			net.Restart(i)
		}
		start()
		_, err = logs[2].AppendFrom(ctx, "file", items, nil)
		check(err)
		for i, l := range logs {
			next := before.Oldest
			for item, err := range l.Read(ctx, collections.AtOffset(next), collections.Next()) {
				check(err)
				if item.Offset != next || string(item.Value) != string(value(next)) {
					t.Fatalf("node %d has a wrong item at offset %d", i, next)
				}
				next++
			}
			if before.Oldest == 1 || next != items+1 {
				t.Errorf("node %d has the offsets from %d to %d", i, before.Oldest, next-1)
			}
		}
		lease, _, err := logs[1].Cursor("audit").AcquireLease(ctx, time.Minute, 0)
		check(err)
		job, err = logs[2].Workers("w").Take(ctx, time.Minute)
		check(err)
		if lease.Offset != 100 || job.Item().Offset != 121 {
			t.Errorf("the cursor continues at %d, and the workers at %d", lease.Offset, job.Item().Offset)
		}
	})
}

// openEventLog opens a log on three nodes with stores, and returns one replica and a client.
func openEventLog(b *testing.B) (*collections.Log[[]byte], *collections.LogClient[[]byte]) {
	net := testnet.Loopback(b, 4)
	net.DiscoverAll(b.Context())
	var l *collections.Log[[]byte]
	for i := range 3 {
		store, err := pebble.Open(b.TempDir())
		if err == nil {
			b.Cleanup(func() {
				net.Kill(i)
				store.Close()
			})
			l, err = collections.NewLog[[]byte](net.Node(i), "events", collections.ExpectMembers(3), collections.KeepBytes(256<<20),
				collections.WithStorage(store), collections.WithGroup(fastBootstrap))
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	net.WaitFor("three voters", func() bool { return l.Status().Group.Voters == 3 })
	client, err := collections.NewLogClient[[]byte](net.Node(3), "events")
	if err != nil {
		b.Fatal(err)
	}
	return l, client
}

// appendItems appends at least n random items from concurrent callers.
func appendItems(b *testing.B, l *collections.Log[[]byte], n, size, batch, callers int) {
	items, random := make([][]byte, batch), rand.NewChaCha8([32]byte{})
	for i := range items {
		items[i] = make([]byte, size)
		random.Read(items[i])
	}
	var sent atomic.Int64
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for sent.Add(int64(batch))-int64(batch) < int64(n) {
				if _, err := l.Append(b.Context(), items...); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// One operation is one item.
func BenchmarkEventLogAppend(b *testing.B) {
	l, _ := openEventLog(b)
	for _, size := range []int{100, 1024} {
		for _, c := range []struct{ batch, callers int }{{1, 1}, {1, 64}, {256, 4}} {
			b.Run(fmt.Sprintf("size=%d/batch=%d/callers=%d", size, c.batch, c.callers), func(b *testing.B) {
				b.SetBytes(int64(size))
				b.ReportAllocs()
				appendItems(b, l, b.N, size, c.batch, c.callers)
			})
		}
	}
}

// One operation is one item.
func BenchmarkEventLogReplay(b *testing.B) {
	l, client := openEventLog(b)
	for _, size := range []int{100, 1024} {
		from, _, err := l.Resolve(b.Context(), collections.Next())
		if err != nil {
			b.Fatal(err)
		}
		appendItems(b, l, 32<<20/size, size, 256, 4)
		for i, items := range []func(func(collections.Item[[]byte], error) bool){
			l.Read(b.Context(), from, collections.Next()), client.Read(b.Context(), from, collections.Next()),
		} {
			b.Run(fmt.Sprintf("size=%d/client=%v", size, i == 1), func(b *testing.B) {
				b.SetBytes(int64(size))
				b.ReportAllocs()
				for n := 0; n < b.N; {
					for _, err := range items {
						if err != nil {
							b.Fatal(err)
						}
						n++
						if n == b.N {
							break
						}
					}
				}
			})
		}
	}
}
