package pebble_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// crashedWithTables returns the files of a crashed store that has flushed tables and has been reopened before.
func crashedWithTables(t testing.TB, w *workload) *vfs.MemFS {
	t.Helper()
	mem := vfs.NewCrashableMem()
	for {
		s := open(t, "store", pebble.WithFS(mem), pebble.WithMemTable(64<<10))
		l, n := openLog(t, s, group)
		for range 60 {
			put(t, l, n, w.batch())
		}
		left := mem.CrashClone(vfs.CrashCloneCfg{})
		closeAll(t, l, s)
		if len(w.lastIndices) == 180 {
			return left
		}
	}
}

func readFile(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, info.Size())
	if _, err := f.ReadAt(b, 0); len(b) > 0 && err != nil {
		t.Fatal(err)
	}
	return b
}

// Each file of the database is removed, truncated or modified in turn. The store must either open with all its data or
// report ErrCorrupt. It must never open with less data or as a new store.
func TestDamagedFile(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	if !inSubprocess() {
		runInSubprocess(t) // Pebble hangs when it finds corruption, which leaks goroutines.
		return
	}
	w := &workload{rng: rand.New(rand.NewPCG(1, 20))}
	fs := crashedWithTables(t, w)
	names, err := fs.List("store")
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	latest := ""
	for _, n := range names {
		if strings.HasSuffix(n, ".log") {
			latest = n
		}
	}
	for _, n := range names {
		t.Log(n, len(readFile(t, fs, "store/"+n)))
	}
	var trials sync.WaitGroup // Trials run in parallel, because a failed store waits for its database for a while.
	defer trials.Wait()
	slots := make(chan struct{}, 50)
	try := func(name, how string, damage func(fs vfs.FS, path string)) {
		t.Helper()
		bad := vfs.NewMem()
		if ok, err := vfs.Clone(fs, bad, "store", "store"); !ok || err != nil {
			t.Fatal(ok, err)
		}
		damage(bad, "store/"+name)
		slots <- struct{}{}
		trials.Go(func() {
			defer func() { <-slots }()
			checkDamagedStore(t, bad, name+" "+how, w.last)
		})
	}
	rewrite := func(content []byte) func(vfs.FS, string) {
		return func(fs vfs.FS, path string) {
			f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.Write(content); err != nil {
				t.Fatal(err)
			}
			closeAll(t, f)
		}
	}
	rng := rand.New(rand.NewPCG(1, 21))
	for _, name := range names {
		if name == "LOCK" {
			continue
		}
		try(name, "removed", func(fs vfs.FS, path string) {
			if err := fs.Remove(path); err != nil {
				t.Fatal(err)
			}
		})
		whole := readFile(t, fs, "store/"+name)
		if name == latest || len(whole) == 0 {
			continue // TestTornTail and TestCorruptWAL cover damage to the latest WAL.
		}
		for _, size := range []int{0, len(whole) / 3, len(whole) - 1} {
			try(name, "truncated", rewrite(whole[:size]))
		}
		positions := []int{0, len(whole) - 1}
		if strings.HasPrefix(name, "MANIFEST") {
			step := tier.Pick(230, 230, 23)
			for at := 0; at < len(whole); at += step {
				positions = append(positions, at)
			}
		}
		for range 3 {
			positions = append(positions, rng.IntN(len(whole)))
		}
		for _, at := range positions {
			bad := slices.Clone(whole)
			bad[at] ^= 1 << rng.IntN(8)
			try(name, "changed", rewrite(bad))
		}
	}
}

// checkDamagedStore opens a damaged store, which must either report ErrCorrupt or have a log that reaches the index
// last.
func checkDamagedStore(t *testing.T, fs vfs.FS, what string, last uint64) {
	s, err := pebble.Open("store", pebble.WithFS(fs), pebble.WithMemTable(64<<10))
	if err == nil {
		defer s.Close()
		var l logstore.Log
		if l, err = s.Open(group, func(uint64, error) {}); err == nil {
			if end, err := l.LastIndex(); end < last {
				t.Errorf("%s: the log ends at %d instead of %d, without an error (%v)", what, end, last, err)
			}
			l.Close()
			return
		}
	}
	if !errors.Is(err, logstore.ErrCorrupt) {
		t.Errorf("%s: %v", what, err)
	}
	t.Logf("%s: %v", what, err)
}

// The last record of the manifest is damaged just before a table is written. By then, the WAL that the previous record
// needs may have been recycled. Each group has only a vote and no entries, so the loss cannot be detected as a gap in a
// log.
func TestDamagedEndOfManifest(t *testing.T) {
	tier.Need(t, tier.CI, "it opens many damaged stores in a subprocess")
	t.Parallel()
	if !inSubprocess() {
		runInSubprocess(t)
		return
	}
	type crash struct {
		fs   *vfs.MemFS
		last int
	}
	mem := vfs.NewCrashableMem()
	var mu sync.Mutex // guards crashes and acknowledged
	var crashes []crash
	var acknowledged int
	s := open(t, "store", pebble.WithMemTable(64<<10), pebble.WithFS(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
			mu.Lock()
			defer mu.Unlock()
			crashes = append(crashes, crash{mem.CrashClone(vfs.CrashCloneCfg{}), acknowledged})
		}
		return nil
	}))))
	voted := func(i int) id.ID { return id.Of(fmt.Sprint("group ", i)) }
	for i := range 150 {
		l, n := openLog(t, s, voted(i))
		put(t, l, n, logstore.Batch{State: state(1, 7, 0), Record: make([]byte, 3000)})
		closeAll(t, l)
		mu.Lock()
		acknowledged = i + 1
		mu.Unlock()
	}
	closeAll(t, s)
	var trials sync.WaitGroup
	defer trials.Wait()
	for i, c := range crashes {
		names, err := c.fs.List("store")
		if err != nil {
			t.Fatal(err)
		}
		latest := ""
		for _, name := range names {
			if strings.HasPrefix(name, "MANIFEST") {
				latest = max(latest, name)
			}
		}
		b := readFile(t, c.fs, "store/"+latest)
		b[len(b)-1] ^= 1
		f, err := c.fs.Create("store/"+latest, vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.Write(b); err != nil {
			t.Fatal(err)
		}
		closeAll(t, f)
		trials.Go(func() {
			s, err := pebble.Open("store", pebble.WithFS(c.fs), pebble.WithMemTable(64<<10))
			if err != nil {
				if !errors.Is(err, logstore.ErrCorrupt) {
					t.Errorf("crash %d: %v", i, err)
				}
				return
			}
			defer s.Close()
			for k := range c.last {
				l, _ := openLog(t, s, voted(k))
				if st, _, _ := l.InitialState(); st.GetVote() != 7 {
					t.Errorf("crash %d: the vote of group %d of %d is lost, without an error", i, k, c.last)
				}
				closeAll(t, l)
			}
		})
	}
}

// TestCorruptWAL corrupts the WAL well before its end. The store must report this instead of opening with less data.
func TestCorruptWAL(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	t.Run("large", func(t *testing.T) { testCorruptWAL(t, tier.Pick(40, 200, 200)) })
	t.Run("six", func(t *testing.T) { testCorruptWAL(t, 6) })
	t.Run("within one block", func(t *testing.T) { testCorruptWAL(t, 4) })
}

func testCorruptWAL(t *testing.T, batches int) {
	t.Parallel()
	w := &workload{rng: rand.New(rand.NewPCG(5, 6))}
	dir := killedStore(t, w, batches)
	path, whole := latestWAL(t, dir)
	rng := rand.New(rand.NewPCG(7, 8))
	times := tier.Pick(3, 40, 300)
	for range times {
		bad := append([]byte(nil), whole...)
		at := rng.IntN(len(bad) / 2)
		kind := rng.IntN(3)
		for k := at; k < min(at+1+rng.IntN(512), len(bad)/2); k++ {
			switch kind {
			case 0:
				bad[k] = 0
			case 1:
				bad[k] = byte(rng.Uint32())
			default:
				bad[k] ^= 1 << rng.IntN(8)
			}
		}
		if string(bad) == string(whole) {
			continue
		}
		if rng.IntN(2) == 0 {
			bad = append(bad, make([]byte, rng.IntN(100_000))...) // preallocated space
		}
		if err := os.WriteFile(path, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := pebble.Open("store", pebble.WithFS(copyToMemory(t, dir)))
		if err == nil {
			var l logstore.Log
			if l, err = s.Open(group, func(uint64, error) {}); err == nil {
				v := dumpLog(t, l, math.MaxUint64)
				closeAll(t, l, s)
				if v.last != w.last {
					t.Fatalf("damage at %d of %d, kind %d: the log ends at %d instead of %d, without an error", at, len(whole), kind, v.last, w.last)
				}
				continue
			}
			s.Close()
		}
		if !errors.Is(err, logstore.ErrCorrupt) {
			t.Fatalf("damage at %d of %d: %v", at, len(whole), err)
		}
	}
}
