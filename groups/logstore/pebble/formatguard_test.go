package pebble_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// guardStore observes the format guard of one group.
type guardStore struct {
	logstore.Store
	transient   bool         // makes snapshots count as lost at a restart
	slow        atomic.Bool  // delays snapshots
	noSnapshots atomic.Bool  // makes snapshots fail
	guard       atomic.Int32 // format in the current guard
	added       atomic.Int32 // number of batches with a guard and entries
	output      safeBuffer
}

type guardLog struct {
	logstore.Log
	store *guardStore
}

type guardImages struct {
	logstore.Images
	store *guardStore
}

func (s *guardStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	l, err := s.Store.Open(group, notify)
	return guardLog{l, s}, err
}

func (l guardLog) Submit(b logstore.Batch) (uint64, bool, error) {
	if b.Schema != nil {
		var format int32
		_, rest, guarded := bytes.Cut(b.Schema, []byte(" (in collection format "))
		fmt.Sscanf(string(rest), "%d", &format)
		l.store.guard.Store(format)
		if guarded && len(b.Entries) > 0 {
			l.store.added.Add(1)
		}
	}
	return l.Log.Submit(b)
}

func (l guardLog) Images() logstore.Images { return guardImages{l.Log.Images(), l.store} }

func (im guardImages) Lasting() bool { return !im.store.transient }

func (im guardImages) Create(index uint64) (logstore.ImageWriter, error) {
	if im.store.noSnapshots.Load() {
		return nil, errors.New("injected failure")
	}
	if im.store.slow.Load() {
		time.Sleep(500 * time.Millisecond)
	}
	return im.Images.Create(index)
}

// guardCluster is a map whose members have a guardStore.
type guardCluster struct {
	t      *testing.T
	net    *testnet.Net
	stores []*guardStore
	maps   []*collections.Map[int, int]
}

func newGuardCluster(t *testing.T, n int, transient bool) *guardCluster {
	c := &guardCluster{t: t}
	for range n {
		s := &guardStore{Store: open(t, t.TempDir()), transient: transient}
		t.Cleanup(func() { s.Close() })
		c.stores = append(c.stores, s)
	}
	c.net = vtime.Net(t, 0)
	for _, s := range c.stores {
		c.net.Add(mosaik.WithStorage(s), mosaik.WithLogger(slog.New(slog.NewTextHandler(&s.output, nil))))
	}
	c.openMaps()
	return c
}

func (c *guardCluster) openMaps() {
	c.net.DiscoverAll(c.t.Context())
	c.maps = nil
	for _, n := range c.net.Nodes() {
		m, err := collections.NewMap[int, int](n, "m", collections.ExpectMembers(len(c.stores)))
		if err != nil {
			c.t.Fatal(err)
		}
		c.maps = append(c.maps, m)
	}
	c.put(c.t.Context())
}

func (c *guardCluster) crash() {
	for i := range c.stores {
		c.net.Kill(i)
	}
	for i := range c.stores {
		c.net.Restart(i)
	}
	c.openMaps()
}

// put writes a key, and waits until all members have applied the write.
func (c *guardCluster) put(ctx context.Context) {
	c.t.Helper()
	_, err := c.maps[0].Put(ctx, 1, 1)
	for _, m := range c.maps {
		err = errors.Join(err, m.Strong(c.t.Context()))
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *guardCluster) expect(guard, added int32) {
	c.t.Helper()
	for i, s := range c.stores {
		if g, a := s.guard.Load(), s.added.Load(); g != guard || a != added {
			c.t.Fatalf("store %d has guard %d after %d additions, want %d after %d", i, g, a, guard, added)
		}
	}
}

// Each member stores the guard together with the entry, and keeps it until that member has a snapshot.
func TestFormatGuardLastsUntilSnapshot(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c := newGuardCluster(t, 3, false)
		c.expect(0, 0)
		for _, s := range c.stores {
			s.noSnapshots.Store(true)
		}
		c.put(collections.WithIdempotencyKey(t.Context(), "key"))
		c.expect(4, 1)
		c.put(collections.WithSequence(t.Context(), "source", 1))
		c.expect(5, 2)
		c.crash()
		c.expect(5, 2)
		leader := c.net.IndexOf(c.maps[0].Status().Group.Leader)
		for i := range 3 { // the followers get no further marker from the leader
			s := c.stores[(leader+i)%3]
			if s.guard.Load() != 5 {
				t.Fatal("a guard was removed without a snapshot")
			}
			s.noSnapshots.Store(false)
			for deadline := time.Now().Add(time.Minute); s.guard.Load() != 0 && time.Now().Before(deadline); {
				time.Sleep(100 * time.Millisecond)
			}
		}
		c.expect(0, 2)
	})
}

// A change of format is logged once, and leaves no guard that would keep out a release that supports the format.
func TestFormatGuardIsRemovedBeforeClose(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c := newGuardCluster(t, 1, false)
		c.stores[0].slow.Store(true)
		c.put(collections.WithIdempotencyKey(t.Context(), "key"))
		c.maps[0].Close()
		c.expect(0, 1)
		c.crash()
		c.put(collections.WithSequence(t.Context(), "source", 1))
		c.net.Close(0)
		c.expect(0, 2)
		c.net.Restart(0)
		c.openMaps()
		c.put(collections.WithSequence(t.Context(), "source", 2))
		c.expect(0, 2)
		if out := c.stores[0].output.String(); strings.Count(out, "format=4") != 1 || strings.Count(out, "format=5") != 1 {
			t.Errorf("want one message for each format, got:\n%s", out)
		}
	})
}

// A store whose snapshots do not survive a restart keeps the guard, so closing does not wait for its removal.
func TestFormatGuardWithTransientSnapshots(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c := newGuardCluster(t, 1, true)
		start := time.Now()
		c.put(collections.WithIdempotencyKey(t.Context(), "key"))
		c.put(collections.WithSequence(t.Context(), "source", 1))
		c.put(collections.WithSequence(t.Context(), "source", 2))
		c.maps[0].Close()
		c.expect(5, 2)
		if took := time.Since(start); vtime.Active() && took > 500*time.Millisecond {
			t.Errorf("two changes of format took %v", took)
		}
	})
}

// If the snapshot fails, the write is not delayed, and closing is delayed by two seconds.
func TestFormatGuardLimitsClose(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newGuardCluster(t, 1, false)
		c.stores[0].noSnapshots.Store(true)
		start := time.Now()
		c.put(collections.WithSequence(t.Context(), "source", 1))
		written := time.Since(start).Round(time.Second)
		c.maps[0].Close()
		if closed := time.Since(start).Round(time.Second); written != 0 || closed != 2*time.Second {
			t.Errorf("the write returned after %v, and Close after %v", written, closed)
		}
		c.expect(5, 1)
	})
}
