package pebble_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/testnet"
)

// A store that reaches a quota reports a full disk, and continues once the quota is raised.
func TestQuotaCountsAsFullDisk(t *testing.T) {
	simulatedWithStores(t, func(t *testing.T, _ *testnet.Sim) {
		mem := vfs.NewMem()
		setFreeSpace(mem, 1<<30)
		f := &faults{err: syscall.EDQUOT, match: func(op errorfs.Op) bool { return op.Kind == errorfs.OpFileWrite }}
		s := open(t, "store", pebble.WithFS(errorfs.Wrap(mem, f)))
		l, n := openLog(t, s, group)
		defer closeAll(t, l, s)
		f.on.Store(true)
		seq, _, err := l.Submit(logstore.Batch{Entries: entries(1, 4, 1, "waiting")})
		time.Sleep(time.Minute)
		if space := pebble.MeasureSpace(s); !space.Full || !strings.Contains(space.Shortage, "quota") {
			t.Errorf("at the quota, the space is %+v", space)
		}
		f.on.Store(false)
		if err := errors.Join(err, n.wait(seq)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2500 * time.Millisecond)
		if space := pebble.MeasureSpace(s); !space.Full {
			t.Errorf("within 3 s of the last rejected write, the space is %+v", space)
		}
		time.Sleep(500 * time.Millisecond)
		if space := pebble.MeasureSpace(s); space.Full {
			t.Errorf("below the quota, the space is %+v", space)
		}
	})
}

// With WaitForSpace, Open waits until it is canceled or has space. The test runs in real time, because Pebble holds mutexes
// while it waits.
func TestOpenWaitsForSpace(t *testing.T) {
	t.Parallel()
	if !inSubprocess() {
		runInSubprocess(t)
		return
	}
	mem := vfs.NewMem()
	mem.TestingSetDiskUsage(vfs.DiskUsage{TotalBytes: 1 << 30})
	s := open(t, "store", pebble.WithFS(mem))
	l, n := openLog(t, s, group)
	put(t, l, n, logstore.Batch{Entries: entries(1, 4, 1, "acknowledged")})
	closeAll(t, l, s)
	// openFull opens the store on a full disk, and calls react at the second attempt to write.
	openFull := func(ctx context.Context, react func(*faults)) (logstore.Store, error) {
		f := &faults{err: ostest.ErrNoSpace}
		f.match = func(op errorfs.Op) bool {
			if op.Kind == errorfs.OpFileWrite && f.injected.Load() {
				react(f)
			}
			return op.Kind == errorfs.OpFileWrite
		}
		f.on.Store(true)
		return pebble.Open("store", pebble.WithFS(errorfs.Wrap(mem, f)), pebble.WaitForSpace(ctx))
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if _, err := openFull(ctx, func(*faults) { cancel() }); !errors.Is(err, ostest.ErrNoSpace) {
		t.Fatalf("a canceled Open returned %v", err)
	}
	if _, err := pebble.Open("store", pebble.WithFS(mem), pebble.WaitForSpace(ctx)); !errors.Is(err, context.Canceled) {
		t.Fatalf("a canceled Open with space returned %v", err)
	}
	s, err := openFull(t.Context(), func(f *faults) { f.on.Store(false) })
	if err != nil {
		t.Fatal(err)
	}
	l, n = openLog(t, s, group)
	put(t, l, n, logstore.Batch{Entries: entries(5, 5, 1, "next")})
	closeAll(t, l, s)
}

// On a full disk, members and clients complete jobs without their large results, and the producer learns why.
func TestFullDiskDropsLargeResults(t *testing.T) {
	simulatedWithStores(t, func(t *testing.T, sim *testnet.Sim) {
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ctx, fs := t.Context(), vfs.NewMem()
		setFreeSpace(fs, 1<<30)
		store := open(t, "store", pebble.WithFS(fs))
		defer store.Close()
		var log strings.Builder
		member := sim.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		q, err := collections.NewPriorityQueue[int, string, int](member, "jobs", collections.ExpectMembers(1), collections.WithStorage(store))
		must(q, err)
		defer sim.Kill(0)
		client, err := collections.NewPriorityQueueClient[int, string, int](sim.Add(), "jobs")
		must(client, err)
		sim.DiscoverAll(ctx)
		must(q.SetPolicy(ctx, collections.JobPolicy{ResultTTL: time.Hour}))
		for _, take := range []func(context.Context, time.Duration) (*collections.Job[int, string, int], error){q.Take, client.Take} {
			time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute)))
			for _, size := range []int{128, 129, collections.MaxResultSize} {
				setFreeSpace(fs, 1<<30)
				must(q.Enqueue(ctx, collections.JobSpec[int, string, int]{Key: "job"}))
				setFreeSpace(fs, 255<<20)
				job, err := take(ctx, time.Minute)
				must(job, err)
				must(nil, job.SetResult(strings.Repeat("x", size-len(`""`))))
				must(nil, job.Done(ctx))
				status, err := client.Wait(ctx, "job")
				kept := err == nil && len(status.Result) == size
				dropped := errors.Is(err, collections.ErrJobUnknown) && strings.Contains(err.Error(), "the disk was full")
				if kept != (size == 128) || dropped == kept {
					t.Errorf("for a result of %d bytes, Wait returned %d bytes and %v", size, len(status.Result), err)
				}
			}
		}
		sim.Close(0)
		synctest.Wait()
		if got := strings.Count(log.String(), "without their results"); got != 2 {
			t.Errorf("the member logged %d warnings in two minutes, want 2", got)
		}
	})
}
