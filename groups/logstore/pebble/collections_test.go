package pebble_test

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// putKeys sets each key to the value, with one write for each, and returns the last version.
func putKeys(t *testing.T, m *collections.Map[int, int], value int, keys ...int) (last collections.Version) {
	t.Helper()
	for _, k := range keys {
		outcome, err := m.Put(t.Context(), k, value)
		if err != nil {
			t.Fatal(err)
		}
		last = outcome.Version
	}
	return last
}

// mirror maintains a copy of a map with Watch. It keeps its position between calls of update.
type mirror struct {
	entries  map[int]int
	position collections.Version
}

// update applies changes until the copy equals the map.
func (mr *mirror) update(t *testing.T, m *collections.Map[int, int]) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	want := maps.Collect(m.All())
	for change := range m.Watch(ctx, mr.position) {
		switch mr.position = change.Resume; change.Kind {
		case collections.Reset:
			clear(mr.entries)
		case collections.Put:
			mr.entries[change.Key] = change.New
		case collections.Deleted:
			delete(mr.entries, change.Key)
		}
		if maps.Equal(mr.entries, want) {
			return
		}
	}
	t.Errorf("the copy has %v, the map has %v", mr.entries, want)
}

// After a map is restored from a backup, it reuses versions that a watcher has already seen for different changes. The
// watcher must receive a Reset.
func TestWatchAfterRestore(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		disk, fresh := open(t, t.TempDir()), open(t, t.TempDir())
		defer disk.Close()
		defer fresh.Close()
		net := vtime.Net(t, 1)
		openMap := func(store logstore.Store) *collections.Map[int, int] {
			soon := groups.WithConsensus(groups.Consensus{Heartbeat: 100 * time.Millisecond, ElectionTimeout: 200 * time.Millisecond, BootstrapDelay: 100 * time.Millisecond})
			m, err := collections.NewMap[int, int](net.Node(0), "m", collections.WithGroup(soon), collections.ExpectMembers(1), collections.WithStorage(store))
			if err != nil {
				t.Fatal(err)
			}
			return m
		}
		m := openMap(disk)
		putKeys(t, m, 1, 1, 2)
		group := m.Status().Group.Group
		net.Close(0)
		var backup bytes.Buffer
		if _, err := groups.BackupStore(t.Context(), disk, group, &backup); err != nil {
			t.Fatal(err)
		}

		net.Restart(0)
		m = openMap(disk)
		putKeys(t, m, 2, 3, 4, 5)
		watcher := mirror{entries: make(map[int]int)}
		watcher.update(t, m)
		net.Close(0)

		if _, err := bridge.Groups.Restore(t.Context(), fresh, id.ID{}, &backup); err != nil {
			t.Fatal(err)
		}
		net.Restart(0)
		m = openMap(fresh)
		putKeys(t, m, 3, 6, 7, 8, 9, 6)
		watcher.update(t, m)
		net.Close(0)
	})
}

// After all nodes have crashed, a collection still has its elements and versions, and a lock continues its fencing tokens.
func TestRestartOfAll(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := nodesOnDisk(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		var ms [3]*collections.Map[int, int]
		var locks [3]*collections.Lock
		openAll := func() {
			var err1, err2 error
			for i := range 3 {
				ms[i], err1 = collections.NewMap[int, int](net.Node(i), "m", collections.ExpectMembers(3))
				locks[i], err2 = collections.NewLock(net.Node(i), "l", collections.ExpectMembers(3), collections.LeaseTime(time.Second))
				if err := errors.Join(err1, err2); err != nil {
					t.Fatal(err)
				}
			}
			for i := range 3 {
				if err := errors.Join(ms[i].When().Online(ctx), locks[i].When().Online(ctx)); err != nil {
					t.Fatal(err)
				}
			}
		}
		openAll()
		if _, err := ms[0].PutAll(ctx, maps.All(map[int]int{1: 1, 2: 2})); err != nil {
			t.Fatal(err)
		}
		at := putKeys(t, ms[1], 3, 3)
		lease, err := locks[2].Acquire(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			net.Kill(i)
		}
		for i := range 3 {
			net.Restart(i)
		}
		openAll()
		if err := ms[0].Strong(ctx); err != nil {
			t.Fatal(err)
		}
		if got, want := maps.Collect(ms[0].All()), map[int]int{1: 1, 2: 2, 3: 3}; !maps.Equal(got, want) {
			t.Errorf("the map has %v, want %v", got, want)
		}
		if o, err := ms[2].Delete(ctx, 1); err != nil || o.Version <= at || o.Value != 1 {
			t.Errorf("after version %d: %+v, %v", at, o, err)
		}
		next, err := locks[0].Acquire(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if next.Token() <= lease.Token() {
			t.Errorf("the token after %d is %d", lease.Token(), next.Token())
		}
		for change := range ms[0].Watch(ctx, at) {
			if change.Kind != collections.Deleted || change.Key != 1 {
				t.Errorf("the change after version %d is %+v, want the deletion of 1", at, change)
			}
			return
		}
		t.Errorf("no change after version %d", at)
	})
}
