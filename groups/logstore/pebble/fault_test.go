package pebble_test

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// workload generates random batches and records the expected state of the log after each batch.
type workload struct {
	rng         *rand.Rand
	last        uint64
	lastIndices []uint64 // last index after each batch
	votes       []uint64 // vote after each batch
}

func (w *workload) batch() logstore.Batch {
	n := 1 + w.rng.Uint64N(8)
	vote := w.rng.Uint64N(5)
	b := logstore.Batch{
		Entries: entries(w.last+1, w.last+n, 1, strings.Repeat("x", w.rng.IntN(3000))),
		State:   state(1, vote, w.last),
	}
	w.last += n
	w.lastIndices = append(w.lastIndices, w.last)
	w.votes = append(w.votes, vote)
	return b
}

// checkLog checks that the log holds a prefix of the batches, which includes at least the acknowledged batches.
func (w *workload) checkLog(t testing.TB, l logstore.Log, acknowledged int) {
	t.Helper()
	v := dumpLog(t, l, math.MaxUint64)
	if v.last == 0 && acknowledged == 0 {
		return
	}
	for n, last := range w.lastIndices {
		if last != v.last {
			continue
		}
		st, _, _ := l.InitialState()
		switch {
		case n+1 < acknowledged:
			t.Fatalf("%d batches were acknowledged, but only %d are stored", acknowledged, n+1)
		case st.GetVote() != w.votes[n]:
			t.Fatalf("batch %d was stored without its state: vote %d, want %d", n+1, st.GetVote(), w.votes[n])
		}
		return
	}
	t.Fatalf("the log ends at %d, in the middle of a batch, or is empty; %d batches were acknowledged", v.last, acknowledged)
}

// TestCrash simulates a power loss at random points. All acknowledged batches must survive, complete and in order.
//
// defects: 9
func TestCrash(t *testing.T) {
	t.Parallel()
	for seed := range tier.Pick[uint64](4, 60, 60) {
		rng := rand.New(rand.NewPCG(seed, 1))
		fs := vfs.NewCrashableMem()
		table := pebble.WithMemTable(64 << (10 + 8*(seed%2)))
		s := open(t, "store", pebble.WithFS(fs), table, pebble.WithEntryFiles(2000, 20_000))
		l, n := openLog(t, s, group)
		w := &workload{rng: rng}
		var acknowledged int
		for range 1 + rng.IntN(200) {
			seq, _, err := l.Submit(w.batch())
			if err != nil {
				t.Fatal(err)
			}
			if rng.IntN(4) == 0 {
				if err := n.wait(seq); err != nil {
					t.Fatal(err)
				}
			}
		}
		n.mu.Lock()
		acknowledged = int(n.seq)
		n.mu.Unlock()
		left := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
		closeAll(t, l, s)

		s = open(t, "store", pebble.WithFS(left), table)
		l, _ = openLog(t, s, group)
		w.checkLog(t, l, acknowledged)
		closeAll(t, l, s)
	}
}

// TestCrashInNewDirectories simulates a power loss after the first write to a store whose parent directories are also
// new.
func TestCrashInNewDirectories(t *testing.T) {
	t.Parallel()
	const dir = "lib/ledger/store"
	fs := vfs.NewCrashableMem()
	s := open(t, dir, pebble.WithFS(fs))
	l, n := openLog(t, s, group)
	put(t, l, n, logstore.Batch{Entries: entries(1, 3, 1, "x"), State: state(1, 0, 3)})
	left := fs.CrashClone(vfs.CrashCloneCfg{})
	closeAll(t, l, s)

	s = open(t, dir, pebble.WithFS(left))
	l, _ = openLog(t, s, group)
	if last, err := l.LastIndex(); last != 3 || err != nil {
		t.Errorf("the log ends at %d, %v, want 3", last, err)
	}
	closeAll(t, l, s)
}

// TestCrashDuringRecovery simulates a second power loss at each step of the recovery from the first.
func TestCrashDuringRecovery(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 12))
	w := &workload{rng: rng}
	mem := crashedWithTables(t, w)
	var mu sync.Mutex // guards all following variables
	var crashed []*vfs.MemFS
	opened := false
	s := open(t, "store", pebble.WithMemTable(64<<10), pebble.WithFS(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		switch op.Kind {
		case errorfs.OpFileRead, errorfs.OpFileReadAt, errorfs.OpFileStat, errorfs.OpOpen, errorfs.OpList, errorfs.OpStat, errorfs.OpFileClose:
			return nil
		}
		if !opened {
			// Pebble requires that directory changes persist in order, as on a journaling file system.
			crashed = append(crashed, mem.CrashClone(vfs.CrashCloneCfg{}), mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng}))
		}
		return nil
	}))))
	mu.Lock()
	opened = true
	mu.Unlock()
	closeAll(t, s)
	t.Logf("%d crashes", len(crashed))
	for i, fs := range crashed {
		s, err := pebble.Open("store", pebble.WithFS(fs), pebble.WithMemTable(64<<10))
		if err != nil {
			t.Fatalf("crash %d: %v", i, err)
		}
		l, _ := openLog(t, s, group)
		w.checkLog(t, l, len(w.lastIndices))
		closeAll(t, l, s)
	}
}

// killedStore returns the directory of a store whose process was killed after the given number of acknowledged batches.
func killedStore(t testing.TB, w *workload, batches int) string {
	t.Helper()
	dir, copied := t.TempDir(), t.TempDir()
	s := open(t, dir)
	l, n := openLog(t, s, group)
	for range batches {
		put(t, l, n, w.batch())
	}
	// Windows denies access to the lock file of an open store. The file is empty.
	notLock := vfs.CloneSkip(func(path string) bool { return filepath.Base(path) == "LOCK" })
	if ok, err := vfs.Clone(vfs.Default, vfs.Default, dir, copied, notLock); !ok || err != nil {
		t.Fatal(ok, err)
	}
	if err := os.WriteFile(filepath.Join(copied, "LOCK"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	closeAll(t, l, s)
	return copied
}

// latestWAL returns the path and the contents of the latest WAL, without its trailing zeros.
func latestWAL(t testing.TB, dir string) (path string, content []byte) {
	t.Helper()
	all, _ := filepath.Glob(filepath.Join(dir, "*.log"))
	if len(all) == 0 {
		t.Fatal("no WAL file found")
	}
	path = all[len(all)-1]
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for len(content) > 0 && content[len(content)-1] == 0 {
		content = content[:len(content)-1]
	}
	return path, content
}

// TestTornTail truncates the last write at random offsets. The store must open with all earlier writes.
func TestTornTail(t *testing.T) {
	t.Parallel()
	w := &workload{rng: rand.New(rand.NewPCG(1, 2))}
	const batches = 30
	dir := killedStore(t, w, batches)
	path, whole := latestWAL(t, dir)
	rng := rand.New(rand.NewPCG(3, 4))
	times := tier.Pick(4, 40, 300)
	for i := range times {
		cut := 1 + rng.IntN(min(len(whole), 1500))
		torn := whole[:len(whole)-cut]
		if i%2 == 0 {
			// zeros in place of the lost bytes
			torn = append(append([]byte(nil), torn...), make([]byte, cut+rng.IntN(100_000))...)
		}
		if err := os.WriteFile(path, torn, 0o600); err != nil {
			t.Fatal(err)
		}
		fs := copyToMemory(t, dir)
		s, err := pebble.Open("store", pebble.WithFS(fs))
		if err != nil {
			t.Fatalf("after truncating %d bytes: %v", cut, err)
		}
		l, _ := openLog(t, s, group)
		w.checkLog(t, l, 0)
		if v := dumpLog(t, l, math.MaxUint64); cut < 100 && v.last < w.lastIndices[batches-2] {
			t.Fatalf("truncating %d bytes lost the entries from %d on", cut, v.last+1)
		}
		closeAll(t, l, s)
	}
}

// copyToMemory copies a directory to an in-memory file system, where a store opens faster than on disk.
func copyToMemory(t testing.TB, dir string) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewMem()
	ok, err := vfs.Clone(vfs.Default, fs, dir, "store")
	if !ok || err != nil {
		t.Fatal(ok, err)
	}
	return fs
}

// faults injects err into the operations that match, once it is switched on.
type faults struct {
	on       atomic.Bool
	after    atomic.Int64 // the number of matching operations that still succeed
	err      error
	match    func(errorfs.Op) bool
	injected atomic.Bool // true once an operation has failed
}

func (f *faults) MaybeError(op errorfs.Op) error {
	if f.on.Load() && f.match(op) && f.after.Add(-1) < 0 {
		f.injected.Store(true)
		return f.err
	}
	return nil
}

func (f *faults) String() string { return "chosen faults" }

// TestDiskFault injects each kind of disk failure. The store must report the failure to all callers immediately and
// permanently, and must have all acknowledged writes when it is reopened. A blocked logger must not block the store.
func TestDiskFault(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	if os.Getenv(subprocessEnv) == "" {
		runInSubprocess(t) // A failed database hangs, which leaks goroutines.
		return
	}
	file := func(suffix string, kinds ...errorfs.OpKind) func(errorfs.Op) bool {
		return func(op errorfs.Op) bool {
			for _, k := range kinds {
				if op.Kind == k && strings.Contains(op.Path, suffix) {
					return true
				}
			}
			return false
		}
	}
	for _, c := range []struct {
		name  string
		err   error
		match func(errorfs.Op) bool
	}{
		{"no space for the log", ostest.ErrNoSpace, file(".log", errorfs.OpFileWrite)},
		{"the log cannot be synced", syscall.EIO, file(".log", errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo)},
		{"no space for tables", ostest.ErrNoSpace, file(".sst", errorfs.OpCreate, errorfs.OpFileWrite)},
		{"no space for a new log", ostest.ErrNoSpace, file(".log", errorfs.OpCreate, errorfs.OpReuseForWrite)},
		{"no space for an entry file", ostest.ErrNoSpace, file("entries", errorfs.OpCreate, errorfs.OpFileWriteAt)},
		{"an entry file cannot be synced", syscall.EIO, file("entries", errorfs.OpFileSync, errorfs.OpFileSyncData)},
		{"the manifest cannot be written", syscall.EIO, file("MANIFEST", errorfs.OpFileWrite, errorfs.OpFileSync)},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			seeds := tier.Pick[uint64](1, 1, 4)
			for seed := range seeds {
				diskFault(t, c.err, c.match, seed)
			}
		})
	}
}

func diskFault(t *testing.T, cause error, match func(errorfs.Op) bool, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 9))
	mem := vfs.NewCrashableMem()
	f := &faults{err: &os.PathError{Op: "write", Path: "x", Err: cause}, match: match}
	log := io.Discard
	if seed == 0 {
		_, log = io.Pipe() // never read
	}
	s := open(t, "store", pebble.WithFS(errorfs.Wrap(mem, f)), pebble.WithEntryFiles(2900, 10_000), pebble.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
	l, n := openLog(t, s, group)
	idle, idleNotifications := openLog(t, s, otherGroup)
	w := &workload{rng: rng}
	for range 10 + rng.IntN(100) {
		put(t, l, n, w.batch())
	}
	f.after.Store(int64(rng.IntN(5)))
	f.on.Store(true)
	acknowledged := len(w.lastIndices)
	for start := time.Now(); ; {
		b := w.batch()
		b.Record = make([]byte, 1<<20) // It fills the memtable and forces flushes.
		seq, _, err := l.Submit(b)
		if err == nil {
			err = n.wait(seq)
		}
		if err != nil {
			if !errors.Is(err, cause) || !strings.Contains(err.Error(), "store") {
				t.Fatalf("seed %d: %v", seed, err)
			}
			t.Logf("seed %d: %v", seed, err)
			break
		}
		acknowledged = len(w.lastIndices)
		if time.Since(start) > time.Minute {
			t.Fatalf("seed %d: nothing failed", seed)
		}
	}
	if err := idleNotifications.wait(1); !errors.Is(err, cause) {
		t.Errorf("the other group was notified with %v", err)
	}
	if _, _, err := idle.Submit(w.batch()); !errors.Is(err, cause) {
		t.Errorf("a write after the failure: %v", err)
	}
	left := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng})
	f.on.Store(false)
	l.Close()
	idle.Close()
	if err := s.Close(); !errors.Is(err, cause) {
		t.Errorf("close: %v", err)
	}

	for where, fs := range map[string]vfs.FS{"after a crash": left, "when opened again": mem} {
		s = open(t, "store", pebble.WithFS(fs))
		l, _ = openLog(t, s, group)
		if v := dumpLog(t, l, math.MaxUint64); v.last < w.lastIndices[acknowledged-1] {
			t.Errorf("seed %d, %s: entries to %d were acknowledged, but the log ends at %d", seed, where, w.lastIndices[acknowledged-1], v.last)
		}
		closeAll(t, l, s)
	}
}

// Pebble writes while it recovers from a WAL, and the disk may be full at any of these writes. The store must report
// the error and release the directory. Once space is available, it must open with all acknowledged writes.
func TestOpenOnFullDisk(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	if os.Getenv(subprocessEnv) == "" {
		runInSubprocess(t) // Some of the databases hang, which leaks goroutines.
		return
	}
	for _, match := range []string{".sst", "MANIFEST", ".log", "OPTIONS", "marker", ""} {
		t.Run(match, func(t *testing.T) {
			t.Parallel()
			for after := range 30 {
				rng := rand.New(rand.NewPCG(uint64(after), 11))
				mem := vfs.NewCrashableMem()
				s := open(t, "store", pebble.WithFS(mem))
				l, n := openLog(t, s, group)
				w := &workload{rng: rng}
				for range 10 + rng.IntN(100) {
					put(t, l, n, w.batch())
				}
				left := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
				closeAll(t, l, s)

				f := &faults{err: ostest.ErrNoSpace, match: func(op errorfs.Op) bool {
					grows := op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFilePreallocate
					return grows && strings.Contains(op.Path, match)
				}}
				f.after.Store(int64(after))
				f.on.Store(true)
				s, err := pebble.Open("store", pebble.WithFS(errorfs.Wrap(left, f)))
				if !f.injected.Load() && err != nil || err != nil && !errors.Is(err, ostest.ErrNoSpace) {
					t.Fatalf("%d operations succeed: %v", after, err)
				}
				if err == nil { // Open needed fewer operations, or tolerated the failure.
					s.Close()
				}
				f.on.Store(false)
				s = open(t, "store", pebble.WithFS(left))
				l, _ = openLog(t, s, group)
				w.checkLog(t, l, len(w.lastIndices))
				closeAll(t, l, s)
				if !f.injected.Load() {
					break
				}
			}
		})
	}
}

// If Open fails, it reports the cause and releases the directory.
func TestOpenFails(t *testing.T) {
	t.Parallel()
	mem := vfs.NewMem()
	for _, kind := range []errorfs.OpKind{errorfs.OpMkdirAll, errorfs.OpCreate, errorfs.OpFileWrite, errorfs.OpFileSync} {
		f := &faults{err: ostest.ErrNoSpace, match: func(op errorfs.Op) bool { return op.Kind == kind }}
		f.on.Store(true)
		if _, err := pebble.Open("store", pebble.WithFS(errorfs.Wrap(mem, f))); !errors.Is(err, ostest.ErrNoSpace) {
			t.Errorf("operation %d fails: %v", kind, err)
		}
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "file"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := pebble.Open(filepath.Join(dir, "file")); err == nil {
		t.Error("a file was opened as a directory")
	}
}

func TestImages(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := open(t, dir)
	l, _ := openLog(t, s, group)
	images := l.Images()
	rng := rand.New(rand.NewPCG(1, 1))
	contents := make(map[uint64][]byte)
	for i, size := range []int{0, 1, 100, 64 << 10, 64<<10 + 1, 200_000} {
		data := make([]byte, size)
		for k := range data {
			data[k] = byte(rng.Uint32())
		}
		w, err := images.Create(uint64(i))
		if err != nil {
			t.Fatal(err)
		}
		for rest := data; len(rest) > 0; {
			k := 1 + rng.IntN(len(rest))
			if n, err := w.Write(rest[:k]); n != k || err != nil {
				t.Fatal(n, err)
			}
			rest = rest[k:]
		}
		if err := w.Commit(fmt.Appendf(nil, "about %d", i)); err != nil {
			t.Fatal(err)
		}
		contents[uint64(i)] = data
	}
	half, err := images.Create(77)
	if err != nil {
		t.Fatal(err)
	}
	half.Write([]byte("half"))
	// A killed process leaves this file behind, but closed. Windows cannot remove it while it is open.
	unfinished, _ := filepath.Glob(filepath.Join(dir, "images", "*", "*.new"))
	if len(unfinished) != 1 {
		t.Fatalf("temporary files: %v", unfinished)
	}
	half.Abort()
	if err := os.WriteFile(unfinished[0], []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	aborted, err := images.Create(78)
	if err != nil {
		t.Fatal(err)
	}
	aborted.Abort()
	if err := aborted.Commit(nil); err == nil {
		t.Error("an image was committed after Abort")
	}
	if err := images.Drop(1); err != nil {
		t.Fatal(err)
	}
	if _, err := images.Open(1); !errors.Is(err, logstore.ErrNoImage) {
		t.Errorf("a dropped image: %v", err)
	}
	delete(contents, 1)
	closeAll(t, l, s)

	s = open(t, dir)
	l, _ = openLog(t, s, group)
	images = l.Images()
	if all, err := images.List(); fmt.Sprint(all) != "[0 2 3 4 5]" || err != nil {
		t.Errorf("images %v, %v", all, err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "images", "*", "*.new")); len(left) > 0 {
		t.Errorf("temporary files remain: %v", left)
	}
	if !images.Lasting() {
		t.Error("Lasting is false for images on disk")
	}
	for i, data := range contents {
		im, err := images.Open(i)
		if err != nil {
			t.Fatal(err)
		}
		if string(im.Meta()) != fmt.Sprint("about ", i) || im.Size() != int64(len(data)) {
			t.Errorf("image %d: %q, %d bytes", i, im.Meta(), im.Size())
		}
		for range 20 {
			off := rng.IntN(len(data) + 1)
			p := make([]byte, rng.IntN(100_000))
			n, err := im.ReadAt(p, int64(off))
			if want := data[off:min(off+len(p), len(data))]; string(p[:n]) != string(want) || (n < len(p)) != errors.Is(err, io.EOF) {
				t.Errorf("image %d: %d bytes at %d gave %d, %v", i, len(p), off, n, err)
			}
		}
		closeAll(t, im)
	}
	path, _ := filepath.Glob(filepath.Join(dir, "images", "*", "5"))
	whole, err := os.ReadFile(path[0])
	if err != nil {
		t.Fatal(err)
	}
	for range tier.Pick(20, 200, 200) {
		bad := append([]byte(nil), whole...)
		bad[rng.IntN(len(bad))] ^= 1 << rng.IntN(8)
		if rng.IntN(4) == 0 {
			bad = bad[:rng.IntN(len(bad))]
		}
		if err := os.WriteFile(path[0], bad, 0o600); err != nil {
			t.Fatal(err)
		}
		im, err := images.Open(5)
		if err == nil {
			_, err = im.ReadAt(make([]byte, im.Size()), 0)
			im.Close()
		}
		if !errors.Is(err, logstore.ErrCorrupt) {
			t.Fatalf("a damaged image: %v", err)
		}
	}
	closeAll(t, l, s)
}
