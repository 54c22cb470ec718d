package pebble_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var (
	// smallEntryFiles stores entries with the data large in files of three entries each.
	smallEntryFiles = pebble.WithEntryFiles(100, 300)
	large           = strings.Repeat("x", 100)
	// noEntryFiles keeps all entries in the database.
	noEntryFiles = pebble.WithEntryFiles(math.MaxInt, 0)
)

func countEntryFiles(fs vfs.FS) int {
	names, _ := fs.List("store/entries")
	return len(names)
}

// Large entries are written once, and their disk space is reclaimed by the compaction of the log.
func TestLargeEntriesBypassTheDatabase(t *testing.T) {
	t.Parallel()
	const count, size = 100, 256 << 10
	dir, reg := t.TempDir(), prometheus.NewRegistry()
	s := open(t, dir, pebble.WithMetrics(reg))
	l, n := openLog(t, s, group)
	put(t, l, n, logstore.Batch{Entries: entries(1, count, 1, strings.Repeat("x", size)), State: state(1, 0, count)})
	if _, wal := latestWAL(t, dir); len(wal) > size {
		t.Errorf("the write-ahead log has %d bytes", len(wal))
	}
	for _, name := range []string{"written_bytes_total", "disk_bytes"} {
		if got := metric(t, reg, "mosaik_logstore_"+name); got < count*size {
			t.Errorf("%s is %.0f after writing %d bytes", name, got, count*size)
		}
	}
	if err := l.Compact(count - 1); err != nil {
		t.Fatal(err)
	}
	closeAll(t, l, s)
	if got := diskUsage(t, filepath.Join(dir, "entries"), "*"); got < size || got > 9<<20 {
		t.Errorf("the entry files take %d bytes for one entry", got)
	}
}

// TestEntryFilesSurviveCrashes simulates a power loss at every step of appends, a replacement, a compaction and a reset. The
// log must be in the state before or after the operation, and no file may outlive its entries.
func TestEntryFilesSurviveCrashes(t *testing.T) {
	t.Parallel()
	rng, mem := rand.New(rand.NewPCG(1, 2)), vfs.NewCrashableMem()
	var mu sync.Mutex // guards crashed and rng
	var crashed []*vfs.MemFS
	s := open(t, "store", smallEntryFiles, pebble.WithFS(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			for _, percent := range []int{0, 50} {
				crashed = append(crashed, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng}))
			}
		}
		return nil
	}))))
	l, n := openLog(t, s, group)
	takeCrashes := func() (taken []*vfs.MemFS) {
		mu.Lock()
		defer mu.Unlock()
		taken, crashed = crashed, nil
		return taken
	}
	takeCrashes()
	check := func(what string, fs vfs.FS, allowed ...string) {
		t.Helper()
		s := open(t, "store", pebble.WithFS(fs))
		l, _ := openLog(t, s, group)
		defer closeAll(t, l, s)
		v := dumpLog(t, l, math.MaxUint64)
		if !slices.Contains(allowed, v.String()) {
			t.Fatalf("%s: the log is %s, want one of %q", what, v, allowed)
		}
		layout, _ := pebble.Layout(s)
		if files, empty := countEntryFiles(fs), len(v.entries) == 0; empty != (files == 0) || (!empty && layout[0] != 3) {
			t.Fatalf("%s: %d entries, %d files, layout %d", what, len(v.entries), files, layout[0])
		}
	}
	for i, b := range []logstore.Batch{
		{Entries: entries(1, 2, 1, large)},
		{Entries: entries(3, 7, 1, large)},
		{Entries: entries(6, 6, 2, large), State: state(2, 0, 6)},
		{Record: []byte("compacted")},
		logstore.Forget(),
	} {
		allowed := []string{dumpLog(t, l, math.MaxUint64).String()}
		if b.Record != nil && b.Begin == nil {
			if err := l.Compact(4); err != nil {
				t.Fatal(err)
			}
			allowed = append(allowed, dumpLog(t, l, math.MaxUint64).String())
		}
		put(t, l, n, b)
		after := dumpLog(t, l, math.MaxUint64).String()
		check(fmt.Sprint("after batch ", i), mem.CrashClone(vfs.CrashCloneCfg{}), after)
		for _, fs := range takeCrashes() {
			check(fmt.Sprint("during batch ", i), fs, append(allowed, after)...)
		}
	}
	closeAll(t, l, s)
	if files := countEntryFiles(mem); files > 0 {
		t.Errorf("%d files are left of an empty log", files)
	}
}

// The files of replaced entries are removed by the next compaction, even if the log never reaches their indices again.
func TestFilesOfReplacedEntriesAreRemoved(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := open(t, "store", pebble.WithFS(fs), smallEntryFiles)
	l, n := openLog(t, s, group)
	put(t, l, n, logstore.Batch{Entries: entries(1, 20, 1, large)})
	put(t, l, n, logstore.Batch{Entries: entries(2, 3, 2, "small"), State: state(2, 0, 3)})
	closeAll(t, l, s)
	s = open(t, "store", pebble.WithFS(fs))
	l, _ = openLog(t, s, group)
	if err := l.Compact(1); err != nil {
		t.Fatal(err)
	}
	closeAll(t, l, s)
	if files := countEntryFiles(fs); files > 0 {
		t.Errorf("%d files are left", files)
	}
}

func TestDamagedEntryFile(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	if !inSubprocess() {
		runInSubprocess(t) // A failed store leaks its goroutines.
		return
	}
	for name, damage := range map[string]func(path string, content []byte) error{
		"removed":   func(path string, _ []byte) error { return os.Remove(path) },
		"truncated": func(path string, b []byte) error { return os.WriteFile(path, b[:len(b)-1], 0o600) },
		"changed":   func(path string, b []byte) error { b[0] ^= 1; return os.WriteFile(path, b, 0o600) },
	} {
		dir := filepath.Join(os.Getenv(scratchEnv), name)
		s := open(t, dir, smallEntryFiles, pebble.WithTail(1))
		l, n := openLog(t, s, group)
		put(t, l, n, logstore.Batch{Entries: entries(1, 9, 1, large)})
		put(t, l, n, logstore.Batch{Entries: entries(10, 10, 1, "trims the tail")})
		path := filepath.Join(dir, "entries", "2")
		if err := damage(path, readFile(t, vfs.Default, path)); err != nil {
			t.Fatal(err)
		}
		check := func(when string, err error) {
			if !errors.Is(err, logstore.ErrCorrupt) || !strings.Contains(err.Error(), "entries/2") {
				t.Errorf("%s, %s: %v", name, when, err)
			}
		}
		_, err := l.Entries(1, 10, math.MaxUint64)
		check("reading", err)
		check("closing", s.Close())
		if runtime.GOOS == "windows" { // The failed store's open files prevent a restart within this process.
			s, err = pebble.Open("store", pebble.WithFS(copyToMemory(t, dir)))
		} else {
			s, err = pebble.Open(dir)
		}
		if err == nil {
			_, err = s.Open(group, func(uint64, error) {})
			closeAll(t, s)
		}
		check("opening", err)
	}
}

// Neither parts nor the removal of the last entry file lower the layout version, also after a restart.
func TestLayoutWithEntryFilesAndParts(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := open(t, "store", pebble.WithFS(fs), smallEntryFiles)
	l, n := openLog(t, s, group)
	expect := func(when string, err error, want byte) {
		t.Helper()
		if got, _ := pebble.Layout(s); err != nil || got[0] != want {
			t.Errorf("%s: the layout is %x, %v; want %d", when, got, err, want)
		}
	}
	put(t, l, n, logstore.Batch{Entries: entries(1, 1, 1, large)})
	expect("with files and parts", l.Images().(logstore.PartImages).Parts().Enable(), 3)
	closeAll(t, l, s)
	s = open(t, "store", pebble.WithFS(fs), smallEntryFiles)
	l, n = openLog(t, s, group)
	put(t, l, n, logstore.Forget())
	expect("with parts", nil, 3)
	put(t, l, n, logstore.Batch{Entries: entries(1, 1, 1, large)})
	expect("with files", l.Images().(logstore.PartImages).Parts().Disable(), 3)
	put(t, l, n, logstore.Forget())
	expect("with neither", nil, 3)
	closeAll(t, l, s)
}
