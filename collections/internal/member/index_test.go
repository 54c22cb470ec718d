package member_test

import (
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/member"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// A map that is only written has no index. Repeated reads build a complete index during concurrent writes. The index is
// dropped when the last handle that can use it is closed. The test runs in real time, because its reads never block.
func TestIndexIsBuiltDuringWrites(t *testing.T) {
	t.Parallel()
	const n = 5_000
	net := testnet.Loopback(t, 1)
	fast := collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond}))
	m, err := collections.NewMap[int, int](net.Node(0), "m", fast)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	json, err := collections.NewMap[collections.JSON, collections.JSON](net.Node(0), "m")
	if err != nil {
		t.Fatal(err)
	}
	defer json.Close()
	indexes := func() []member.IndexState { return member.Indexes(json) }
	entries := func(yield func(int, int) bool) {
		for k := 0; k < n && yield(k, 0); k++ {
		}
	}
	if _, err := m.PutAll(t.Context(), entries); err != nil {
		t.Fatal(err)
	}
	if _, ok := m.Get(1); !ok || len(indexes()) > 0 {
		t.Fatalf("after one read: %v, %d indexes", ok, len(indexes()))
	}
	done := make(chan error)
	go func() {
		var err error
		for k := 0; k < n && err == nil; k += 10 {
			if k%20 == 0 {
				_, err = m.Put(t.Context(), k, k+1)
			} else {
				_, err = m.Delete(t.Context(), k)
			}
		}
		done <- err
	}()
	whole := func() bool {
		all := indexes()
		return len(all) == 1 && all[0].Complete
	}
	for end := time.Now().Add(time.Minute); !whole(); {
		m.Get(1)
		if time.Now().After(end) {
			t.Fatal("no index was built")
		}
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	for k := range n {
		want, has := 0, true
		if k%20 == 0 {
			want = k + 1
		} else if k%10 == 0 {
			has = false
		}
		if v, ok := m.Get(k); v != want || ok != has {
			t.Fatalf("%d has %d, %v; want %d, %v", k, v, ok, want, has)
		}
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if x := indexes(); len(x) > 0 {
		t.Errorf("%d indexes are left", len(x))
	}
}

// A table that outgrows the full index gets a bounded index of its hot keys. Reads stay correct while it is rebuilt.
func TestHotIndex(t *testing.T) {
	vtime.Run(t, func(t *testing.T) {
		full, hot := *member.MaxFullIndex, *member.MaxHotIndex
		t.Cleanup(func() { *member.MaxFullIndex, *member.MaxHotIndex = full, hot })
		const n, hotLimit = 4000, 200
		*member.MaxFullIndex, *member.MaxHotIndex = n/2*member.IndexEntryOverhead, hotLimit*2*member.IndexEntryOverhead
		net := vtime.Net(t, 1)
		m, err := collections.NewMap[int, int](net.Node(0), "m")
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		model := make(map[int]int)
		put := func(from, to, value int) {
			entries := make(map[int]int)
			for k := from; k < to; k++ {
				entries[k], model[k] = value, value
			}
			if _, err := m.PutAll(t.Context(), maps.All(entries)); err != nil {
				t.Fatal(err)
			}
		}
		check := func(from, to int) {
			for k := from; k < to; k++ {
				want, has := model[k]
				if v, ok := m.Get(k); v != want || ok != has {
					t.Fatalf("%d has %d, %v; want %d, %v", k, v, ok, want, has)
				}
			}
		}
		// awaitIndexed reads keys until the only index has all of them.
		awaitIndexed := func(from, to int, hotOnly bool) {
			net.WaitFor("the index", func() (indexed bool) {
				for range 100 {
					check(from, to)
				}
				all := member.Indexes(m)
				if len(all) == 1 && all[0].Complete && all[0].HotOnly == hotOnly {
					indexed = !hotOnly || len(all[0].Entries) <= hotLimit
					for k := from; k < to; k++ {
						_, ok := all[0].Entries[k]
						indexed = indexed && ok
					}
				}
				return indexed
			})
		}
		put(0, 100, 1)
		awaitIndexed(0, 100, false)
		put(100, n, 2)
		for round := range 5 {
			first := round * 500
			awaitIndexed(first, first+16, true)
			put(first+8, first+300, round+3)
			if _, err := m.Delete(t.Context(), first); err != nil {
				t.Fatal(err)
			}
			delete(model, first)
			check(0, n+1)
		}
		if _, err := m.Clear(t.Context()); err != nil {
			t.Fatal(err)
		}
		clear(model)
		check(0, n)
	})
}

// String values do not count towards the size of an index, because it shares their memory with the rows.
func TestIndexSharesStrings(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 1)
		m, err := collections.NewMap[string, string](net.Node(0), "m", collections.ExpectMembers(1))
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		value := strings.Repeat("v", 1000)
		if _, err := m.Put(t.Context(), "k", value); err != nil {
			t.Fatal(err)
		}
		row, size := member.LastRow(m)
		if size >= int64(len(value)) {
			t.Errorf("the index is estimated at %d bytes", size)
		}
		stored := row.Value.Data[len(row.Value.Data)-len(value):]
		net.WaitFor("a value that shares the memory of its row", func() bool {
			got, _ := m.Get("k")
			return got == value && unsafe.StringData(got) == unsafe.StringData(stored)
		})
	})
}

// A large table of strings indexes only its hot keys, until many reads miss them.
func TestLargeTableOfStrings(t *testing.T) {
	vtime.Run(t, func(t *testing.T) {
		full := *member.MaxFullIndex
		t.Cleanup(func() { *member.MaxFullIndex = full })
		const n = 16_000
		*member.MaxFullIndex = 2 * n * member.IndexEntryOverhead
		net := vtime.Net(t, 1)
		m, err := collections.NewMap[string, string](net.Node(0), "m", collections.ExpectMembers(1))
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		entries, value := make(map[string]string), strings.Repeat("v", 100)
		for k := range n {
			entries[strconv.Itoa(k)] = value
		}
		if _, err := m.PutAll(t.Context(), maps.All(entries)); err != nil {
			t.Fatal(err)
		}
		hasIndex := func(hotOnly bool) bool {
			all := member.Indexes(m)
			return len(all) == 1 && all[0].Complete && all[0].HotOnly == hotOnly
		}
		for range n / 20 { // too few for a full index
			m.Get("1")
		}
		net.WaitFor("an index of the hot keys", func() bool { return hasIndex(true) })
		net.WaitFor("an index of all keys", func() bool {
			for k := range entries {
				if got, _ := m.Get(k); got != value {
					t.Fatalf("%s has %q", k, got)
				}
			}
			return hasIndex(false)
		})
	})
}
