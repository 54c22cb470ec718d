package pebble_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// soleMember is a node that is the only member of an archive group, so its store has the only copy of the state.
type soleMember struct {
	node *mosaik.Network
	key  groups.Key
	// written holds all commands that were acknowledged.
	written []byte
}

const solePartSize = 3000

func openSmallStore(fs vfs.FS) (logstore.Store, error) {
	return pebble.Open("store", pebble.WithFS(fs), pebble.WithMemTable(256<<10), pebble.WithEntryFiles(500, 2000), pebble.WithFileWait(0))
}

// run opens the store in fs, joins the group, calls use, and closes the group and the store.
func (m *soleMember) run(fs vfs.FS, use func(*archiveGroup) error) (err error) {
	store, err := openSmallStore(fs)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	g, err := groups.Join(m.node, m.key, archives(solePartSize, keepAll), groups.WithStorage(store), groups.ExpectMembers(1),
		groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond, Patience: time.Minute}),
		groups.WithRetention(groups.Retention{Keep: 1, MaxEntries: 8}))
	if err != nil {
		return err
	}
	defer g.Close()
	return use(g)
}

var errWrongState = errors.New("wrong state")

// checkState fails with errWrongState unless the group has exactly the acknowledged commands.
func (m *soleMember) checkState(g *archiveGroup) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	res, err := g.Query(ctx, struct{}{}, groups.Strong)
	if err != nil {
		return err
	}
	var got []byte
	for key := range res.Value.next {
		b, err := res.Value.read(ctx, key)
		if err != nil {
			// If the group failed after the query, its parts only report that they are closed. A query has the cause.
			_, cause := g.Query(ctx, struct{}{}, groups.Strong)
			return errors.Join(err, cause)
		}
		got = append(got, b...)
	}
	got = append(got, res.Value.tail...)
	if !bytes.Equal(got, m.written) {
		return fmt.Errorf("%w: it has %d bytes, and %d were written", errWrongState, len(got), len(m.written))
	}
	return nil
}

// write executes commands, of which every other one is large enough for an entry file.
func (m *soleMember) write(g *archiveGroup, commands int) error {
	for i := range commands {
		data := bytes.Repeat([]byte{byte(len(m.written) / 100)}, 100+i%2*800)
		if _, err := g.Execute(context.Background(), data); err != nil {
			return err
		}
		m.written = append(m.written, data...)
	}
	return nil
}

// killedMember returns a member, its group, and the files that it left when it was killed. They include tables, a
// write-ahead log, entry files, parts, and snapshots without which the compacted log is useless.
func killedMember(t *testing.T) (m *soleMember, group id.ID, left *vfs.MemFS) {
	t.Helper()
	net, mem := vtime.Net(t, 1), vfs.NewCrashableMem()
	m = &soleMember{node: net.Node(0), key: groups.RandomKey()}
	err := m.run(mem, func(g *archiveGroup) error {
		err := m.write(g, 20)
		net.WaitFor("a compacted log", func() bool { return g.Status().LogCut })
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	err = m.run(mem, func(g *archiveGroup) error {
		err := m.write(g, 3)
		group, left = g.ID(), cloneFiles(mem)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return m, group, left
}

// cloneFiles returns a copy of all files, including the data that is not synced.
func cloneFiles(fs *vfs.MemFS) *vfs.MemFS {
	return fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
}

// singleFault fails one of the operations whose path contains a text.
type singleFault struct {
	errno syscall.Errno
	path  string

	mu sync.Mutex // guards all following fields
	// skip is the number of matching operations that succeed before the failure.
	skip int
	// failed is the injected error, or nil.
	failed error
}

func (f *singleFault) MaybeError(op errorfs.Op) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed != nil || !strings.Contains(op.Path, f.path) {
		return nil
	}
	f.skip--
	if f.skip >= 0 {
		return nil
	}
	f.failed = &os.PathError{Op: fmt.Sprint("operation of kind ", int(op.Kind)), Path: op.Path, Err: f.errno}
	return f.failed
}

func (f *singleFault) String() string { return "a single fault" }

func (f *singleFault) injected() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failed
}

// failEachOperation starts a member once for each file operation whose path contains a text, and fails that operation.
// The start must have the whole state or report the error, and the next start must have the whole state.
func failEachOperation(t *testing.T, m *soleMember, files *vfs.MemFS, path string, errno syscall.Errno) {
	for n := 0; ; n++ {
		fs, fault := cloneFiles(files), &singleFault{errno: errno, path: path, skip: n}
		err := m.run(errorfs.Wrap(fs, fault), m.checkState)
		injected := fault.injected()
		if injected == nil {
			if err != nil || n == 0 {
				t.Errorf("a start without a fault, after %d operations: %v", n, err)
			}
			t.Logf("%v: %d operations", errno, n)
			return
		}
		if errors.Is(err, errWrongState) || errors.Is(err, logstore.ErrCorrupt) || err != nil && !strings.Contains(err.Error(), errno.Error()) {
			t.Errorf("the start with the fault %q: %v", injected, err)
		}
		if err := m.run(fs, m.checkState); err != nil {
			t.Errorf("the start after the fault %q: %v", injected, err)
		}
	}
}

// A snapshot that one start cannot read is still there at the next start.
func TestUnreadableSnapshotIsKept(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		m, group, files := killedMember(t)
		failEachOperation(t, m, files, "images/"+group.String()+"/", syscall.EACCES)
	})
}

// No failed file operation of a start loses data or is reported as corruption.
func TestEachFileOperationOfStartFails(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	if !inSubprocess() {
		runInSubprocess(t) // A failed store leaks its goroutines.
		return
	}
	var running sync.WaitGroup // The runs mostly wait, so they need not be limited to the number of CPUs.
	for _, errno := range []syscall.Errno{syscall.EIO, syscall.EACCES, syscall.EMFILE} {
		m, _, files := killedMember(t)
		running.Go(func() { failEachOperation(t, m, files, "", errno) })
	}
	running.Wait()
}

// A backup that was restored into a store survives each failed operation on the group's files.
func TestEachFileOperationOfStartFromBackupFails(t *testing.T) {
	tier.Need(t, tier.Long, "it waits for many retries")
	t.Parallel()
	m, group, files := killedMember(t)
	var backup bytes.Buffer
	err := m.run(files, func(g *archiveGroup) error {
		_, err := g.Backup(t.Context(), &backup)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	restored := vfs.NewCrashableMem()
	s := open(t, "store", pebble.WithFS(restored))
	if _, err := bridge.Groups.Restore(t.Context(), s, group, &backup); err != nil {
		t.Fatal(err)
	}
	closeAll(t, s)
	failEachOperation(t, m, restored, group.String(), syscall.EIO)
}

// A corrupt snapshot is kept while the state depends on it, and is deleted once the member is online without it.
func TestCorruptSnapshotIsKeptUntilObsolete(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		m, group, fs := killedMember(t)
		dir := "store/images/" + group.String() + "/"
		names, _ := fs.List(dir)
		flipLastBytes := func() {
			for _, name := range names {
				if !strings.HasSuffix(name, ".new") {
					content := readFile(t, fs, dir+name)
					content[len(content)-1] ^= 1
					writeFile(t, fs, dir+name, content)
				}
			}
		}
		flipLastBytes()
		if err := m.run(fs, m.checkState); !errors.Is(err, logstore.ErrCorrupt) {
			t.Fatalf("a start without an intact snapshot: %v", err)
		}
		flipLastBytes()
		writeFile(t, fs, dir+"77", []byte("not a snapshot"))
		if err := m.run(fs, m.checkState); err != nil {
			t.Fatalf("a start after the repair: %v", err)
		}
		if _, err := fs.Stat(dir + "77"); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the obsolete snapshot was not deleted: %v", err)
		}
	})
}

// lenientArchive is an archive whose Restore ignores read errors.
type lenientArchive struct{ archive }

func (a *lenientArchive) Restore(r io.Reader) error {
	_ = a.archive.Restore(r)
	return nil
}

// A group does not continue with an incomplete state if its state machine ignores a failed read of the snapshot.
func TestIgnoredReadErrorFailsTheGroup(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		m, _, mem := killedMember(t)
		s := open(t, "store", pebble.WithFS(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt && op.Offset == 0 && strings.Contains(op.Path, "/images/") {
				return syscall.EIO
			}
			return nil
		}))))
		defer closeAll(t, s)
		g, err := groups.Join(m.node, m.key, func() *lenientArchive { return &lenientArchive{*archives(solePartSize, keepAll)()} }, groups.WithStorage(s))
		if err != nil {
			t.Fatal(err)
		}
		defer g.Close()
		if err := m.checkState(g); !errors.Is(err, syscall.EIO) {
			t.Errorf("got %v, want the read error", err)
		}
	})
}

// refusingStore is a store whose logs cannot be emptied.
type refusingStore struct{ logstore.Store }

func (s refusingStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	l, err := s.Store.Open(group, notify)
	return refusingLog{l}, err
}

type refusingLog struct{ logstore.Log }

func (l refusingLog) Submit(b logstore.Batch) (uint64, bool, error) {
	if b.Begin != nil {
		return 0, false, ostest.ErrNoSpace
	}
	return l.Log.Submit(b)
}

// If Leave cannot delete the log, it keeps the snapshots that the log depends on.
func TestLeaveKeepsSnapshotsOfUndeletedLog(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		m, _, fs := killedMember(t)
		s := open(t, "store", pebble.WithFS(fs))
		g := joinArchive(t, m.node, m.key, archives(solePartSize, keepAll), groups.WithStorage(refusingStore{s}))
		if err := errors.Join(m.checkState(g), g.Leave(t.Context()), s.Close()); err != nil {
			t.Fatal(err)
		}
		if err := m.run(fs, m.checkState); err != nil {
			t.Error(err)
		}
	})
}

// A group can be deleted whatever has happened to its entry files, and the other groups of the store are not affected.
func TestDeleteGroupWithDamagedEntryFile(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		m, damaged, files := killedMember(t)
		for name, damage := range map[string]func(fs vfs.FS, path string){
			"removed":   func(fs vfs.FS, path string) { fs.Remove(path) },
			"truncated": func(fs vfs.FS, path string) { writeFile(t, fs, path, []byte{0}) },
		} {
			fs := cloneFiles(files)
			names, _ := fs.List("store/entries")
			s := open(t, "store", pebble.WithFS(fs), smallEntryFiles)
			l, n := openLog(t, s, otherGroup)
			put(t, l, n, logstore.Batch{Entries: entries(1, 1, 1, large)})
			closeAll(t, l, s)
			for _, name := range names {
				damage(fs, "store/entries/"+name)
			}
			if err := m.run(fs, m.checkState); !errors.Is(err, logstore.ErrCorrupt) {
				t.Errorf("%s: a start: %v", name, err)
			}
			s = open(t, "store", pebble.WithFS(fs))
			if err := groups.DeleteStored(t.Context(), s, damaged); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if left, err := groups.InspectStore(t.Context(), s); len(left) > 0 || err != nil {
				t.Errorf("%s: the store still has %+v, %v", name, left, err)
			}
			l, _ = openLog(t, s, otherGroup)
			if last, _ := l.LastIndex(); last != 1 {
				t.Errorf("%s: the log of another group ends at %d", name, last)
			}
			closeAll(t, l, s)
			if parts, _ := fs.List("store/parts"); len(parts) > 0 || countEntryFiles(fs) != 1 {
				t.Errorf("%s: %d entry files and the parts of %v are left", name, countEntryFiles(fs), parts)
			}
		}
	})
}

// Parts outlive a removal of their snapshots that is not known to be durable.
func TestPartsAreKeptIfSnapshotRemovalIsNotSynced(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		_, group, mem := killedMember(t)
		s := open(t, "store", pebble.WithFS(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpOpenDir && strings.Contains(op.Path, "/images/") {
				return syscall.EIO
			}
			return nil
		}))))
		defer closeAll(t, s)
		err := groups.DeleteStored(t.Context(), s, group)
		if parts, _ := mem.List("store/parts/" + group.String()); !errors.Is(err, syscall.EIO) || len(parts) == 0 {
			t.Errorf("%d parts are left after %v", len(parts), err)
		}
	})
}
