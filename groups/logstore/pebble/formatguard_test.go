package pebble_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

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
	noSnapshots atomic.Bool  // makes snapshots fail
	guard       atomic.Int32 // format in the current guard
	added       atomic.Int32 // number of batches with a guard and entries
}

type guardLog struct {
	logstore.Log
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

type guardImages struct {
	logstore.Images
	store *guardStore
}

func (im guardImages) Create(index uint64) (logstore.ImageWriter, error) {
	if im.store.noSnapshots.Load() {
		return nil, errors.New("injected failure")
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

func newGuardCluster(t *testing.T, n int) *guardCluster {
	c := &guardCluster{t: t}
	for range n {
		s := &guardStore{Store: open(t, t.TempDir())}
		t.Cleanup(func() { s.Close() })
		c.stores = append(c.stores, s)
	}
	c.net = vtime.Net(t, 0)
	for _, s := range c.stores {
		c.net.Add(mosaik.WithStorage(s))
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

// Each member stores the guard together with the first entry in a format, and keeps it.
func TestFormatGuardIsPermanent(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c := newGuardCluster(t, 3)
		c.expect(8, 1)
		c.crash()
		c.put(collections.WithSequence(t.Context(), "source", 1))
		c.expect(8, 1)
	})
}
