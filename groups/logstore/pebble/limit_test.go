package pebble_test

import (
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// The size of a log stays right when entries of very different sizes are compacted or replaced.
func TestSizeOfMixedEntries(t *testing.T) {
	t.Parallel()
	const large = 300 << 10
	s := open(t, t.TempDir())
	l, n := openLog(t, s, group)
	defer closeAll(t, l, s)
	check := func(what string, size int64, largeEntries int64) {
		t.Helper()
		if want := largeEntries * large; size < want || size > want+32<<10 {
			t.Errorf("%s: %d bytes, want about %d", what, size, want)
		}
	}
	put(t, l, n, logstore.Batch{Entries: entries(1, 500, 1, "x"), State: state(1, 0, 500)})
	for i := uint64(501); i <= 504; i++ {
		put(t, l, n, logstore.Batch{Entries: []*raftpb.Entry{entry(i, 1, strings.Repeat("x", large))}})
	}
	check("the last two entries", l.(logstore.Sizer).SizeFrom(503), 2)
	if err := l.Compact(400); err != nil {
		t.Fatal(err)
	}
	check("without most small entries", l.Size(), 4)
	put(t, l, n, logstore.Batch{Entries: entries(503, 504, 2, "x")})
	check("after two large entries were replaced", l.Size(), 2)
}

// Overwrites of one large value do not fill the disk, and the value is there after a restart from the compacted log.
func TestLargeCommandsAreCompacted(t *testing.T) {
	tier.Need(t, tier.CI, "it restarts a node on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		const limit, size, puts = 1 << 20, 100 << 10, 60
		store := open(t, t.TempDir())
		t.Cleanup(func() { store.Close() })
		net := vtime.Net(t, 0)
		net.Add(mosaik.WithStorage(store))
		openMap := func() *collections.Map[string, string] {
			m, err := collections.NewMap[string, string](net.Node(0), "one", collections.WithGroup(fastBootstrap, groups.WithRetention(groups.Retention{MaxBytes: limit})))
			if err != nil {
				t.Fatal(err)
			}
			return m
		}
		m, value := openMap(), ""
		for i := range puts {
			value = strings.Repeat(string(rune('A'+i)), size)
			if _, err := m.Put(t.Context(), "key", value); err != nil {
				t.Fatal(err)
			}
		}
		net.WaitFor("a log within its limit", func() bool { s := m.Status().Group; return s.LogCut && s.LogBytes <= limit })
		net.Close(0)
		net.Restart(0)
		m = openMap()
		if err := m.Strong(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got, _ := m.Get("key"); got != value {
			t.Errorf("after a restart the value has %d bytes and starts with %.1q", len(got), got)
		}
	})
}

// An image whose metadata is too large to be opened again is not committed.
func TestImageMetadataLimit(t *testing.T) {
	t.Parallel()
	s := open(t, t.TempDir())
	l, _ := openLog(t, s, group)
	defer closeAll(t, l, s)
	w, err := l.Images().Create(1)
	if err != nil {
		t.Fatal(err)
	}
	err = w.Commit(make([]byte, 64<<20+1))
	if list, _ := l.Images().List(); err == nil || len(list) > 0 {
		t.Errorf("the store has the images %v after %v", list, err)
	}
}
