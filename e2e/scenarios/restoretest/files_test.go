package restoretest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/filecalls"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// filesFault fails one operation. In a crash, all later operations fail too, so that no cleanup has an effect.
type filesFault struct {
	at    int64 // number of the operation, starting at 1
	crash bool
	count atomic.Int64
}

func (f *filesFault) String() string {
	return fmt.Sprintf("fault at operation %d (crash: %v)", f.at, f.crash)
}

func (f *filesFault) next() error {
	if n := f.count.Add(1); n == f.at || f.crash && n > f.at {
		return errors.New("injected fault")
	}
	return nil
}

func (f *filesFault) before(filecalls.Call) error { return f.next() }

func (f *filesFault) do(op func() error) error {
	if err := f.next(); err != nil {
		return err
	}
	return op()
}

// eachFault calls run with an error and with a crash at each of its operations. Below the long tier, the seed selects a sample.
func (s *filesService) eachFault(run func(*filesFault)) {
	t, step := s.t, tier.Pick[int64](12, 3, 1)
	for at := 1 + s.rand.Int64N(step); ; at += step {
		f := &filesFault{at: at}
		run(f)
		if f.count.Load() < at {
			t.Logf("%d operations", f.count.Load())
			if f.count.Load() < 8 {
				t.Error("too few operations were intercepted")
			}
			return
		}
		run(&filesFault{at: at, crash: true})
	}
}

func filesMust[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// filesMachine counts its commands. Each command adds a part of that size.
type filesMachine struct {
	count uint64
	parts *groups.Parts
}

type filesGroup = groups.Group[int, int, uint64]

func (*filesMachine) Signature() id.ID               { return id.ID{1} }
func (m *filesMachine) UseParts(parts *groups.Parts) { m.parts = parts }
func (m *filesMachine) Query(int) uint64             { return m.count }
func (m *filesMachine) Restore(r io.Reader) error    { return binary.Read(r, binary.BigEndian, &m.count) }

func (m *filesMachine) Apply(_ groups.ApplyContext, size int) uint64 {
	m.count++
	m.parts.Put(m.count, bytes.Repeat([]byte{byte(m.count)}, size))
	return m.count
}

func (m *filesMachine) Snapshot() (groups.View, error) {
	return groups.BytesView(binary.BigEndian.AppendUint64(nil, m.count)), nil
}

// filesService is a node with two groups.
type filesService struct {
	t      *testing.T
	rand   *rand.Rand
	sim    *testnet.Sim
	keys   []groups.Key
	groups []*filesGroup
}

// filesStart starts a service, and executes one command in each group.
func filesStart(t *testing.T, seed uint64) *filesService {
	s := &filesService{t: t, rand: rand.New(rand.NewPCG(seed, 0)), sim: testnet.Simulated(t, 1), keys: []groups.Key{groups.RandomKey(), groups.RandomKey()}}
	s.groups = filesMust(s.join())
	s.write()
	return s
}

func (s *filesService) join(opts ...groups.Option) (all []*filesGroup, _ error) {
	for i, key := range s.keys {
		g, err := groups.Join(s.sim.Node(0), key, func() *filesMachine { return new(filesMachine) },
			append(opts, groups.WithName(fmt.Sprint("files ", i)), groups.ExpectMembers(1))...)
		if err != nil {
			return nil, err
		}
		all = append(all, g)
	}
	return all, nil
}

func (s *filesService) write() {
	for _, g := range s.groups {
		filesMust(g.Execute(s.t.Context(), 100+s.rand.IntN(5000)))
	}
}

// filesRead reads a backup as a restore does, and returns the number of commands of each group. It returns "" if the backup
// does not pass the verification.
func filesRead(t *testing.T, path string) string {
	r, err := backup.Open(path)
	if err != nil || errors.Join(r.Verify(t.Context()), r.Close()) != nil {
		return ""
	}
	r = filesMust(backup.Open(path))
	defer r.Close()
	var counts []groups.Index
	for range r.Manifest().Groups {
		filesMust(r.Next())
		counts = append(counts, filesMust(groups.CheckBackup(r)).Index)
	}
	return fmt.Sprint(counts)
}

// interruptBackups interrupts each kind of backup, and the copy of a backup, at each system call that opens or changes a file.
// The result is the whole new backup, or an error. An error leaves the earlier backup, or output that is rejected.
func interruptBackups(t *testing.T, seed uint64) {
	intercept := filecalls.New(t)
	for _, kind := range []string{"directory", "first increment", "increment", "archive", "copy"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { filesInterruptBackup(filesStart(t, seed), kind, intercept) })
		})
	}
}

func filesInterruptBackup(s *filesService, kind string, intercept filecalls.Interceptor) {
	const whole = "[2 2]"
	t, ctx, net := s.t, s.t.Context(), s.sim.Node(0)
	earlier, latest, path := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "backup")
	filesMust(backup.WriteDir(ctx, net, earlier))
	s.write()
	filesMust(backup.WriteDir(ctx, net, latest))
	save := func() (err error) {
		switch kind {
		case "directory":
			_, err = backup.WriteDir(ctx, net, path)
		case "copy":
			err = os.CopyFS(path, os.DirFS(latest))
		case "archive":
			f, err := os.Create(path)
			if err != nil {
				return err
			}
			_, err = backup.Write(ctx, net, f)
			return errors.Join(err, f.Close())
		default:
			_, err = backup.WriteDir(ctx, net, path, backup.Incremental())
		}
		return err
	}
	s.eachFault(func(f *filesFault) {
		filesMust(0, os.RemoveAll(path))
		before := ""
		if kind == "increment" {
			before = filesMust("[1 1]", os.CopyFS(path, os.DirFS(earlier)))
		}
		err := intercept(f.before, save)
		if got := filesRead(t, path); got != whole && (err == nil || got != before) {
			t.Fatalf("%v: the backup has %q after the error %v", f, got, err)
		}
		if kind == "copy" {
			return
		}
		err = intercept(new(filesFault).before, save)
		if err != nil && kind == "directory" { // it does not overwrite files, and asks for a new directory or an increment
			err = intercept(new(filesFault).before, func() error {
				_, err := backup.WriteDir(ctx, net, path, backup.Incremental())
				return err
			})
		}
		if got := filesRead(t, path); err != nil || got != whole {
			t.Fatalf("%v: the repeated backup has %q: %v", f, got, err)
		}
	})
}

// A backup survives a power loss as soon as it is reported as complete.
func TestBackupsAreDurable(t *testing.T) {
	intercept := filecalls.New(t)
	synctest.Test(t, func(t *testing.T) {
		s, root := filesStart(t, 1), t.TempDir()
		for i, opts := range [][]backup.Option{nil, {backup.Incremental()}} {
			s.write()
			err := intercept.Durably(root, func() error {
				_, err := backup.WriteDir(t.Context(), s.sim.Node(0), filepath.Join(root, "new", "backup"), opts...)
				return err
			})
			if err != nil {
				t.Errorf("backup %d: %v", i, err)
			}
		}

		// The manifest ends an archive, so it must not reach the disk before the groups.
		archive := filesMust(os.Create(filepath.Join(root, "archive")))
		defer archive.Close()
		var mu sync.Mutex
		var ops []filecalls.Op
		filesMust(0, intercept(func(c filecalls.Call) error {
			mu.Lock()
			defer mu.Unlock()
			if filepath.Base(c.Path) == "archive" {
				ops = slices.Compact(append(ops, c.Op))
			}
			return nil
		}, func() error {
			_, err := backup.Write(t.Context(), s.sim.Node(0), archive)
			return err
		}))
		mu.Lock()
		defer mu.Unlock()
		if want := []filecalls.Op{filecalls.Write, filecalls.Sync, filecalls.Write, filecalls.Sync}; !slices.Equal(ops, want) {
			t.Errorf("the calls on the archive are %v, want %v", ops, want)
		}
	})
}

// interruptStoreRestore interrupts a restore at each operation that changes the store. A node then has the whole data, or rejects
// the store until the restore is repeated or abandoned. Only a restore that reports its failure may leave an empty store.
func interruptStoreRestore(t *testing.T, seed uint64) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := filesStart(t, seed), t.Context()
		var archive bytes.Buffer
		filesMust(backup.Write(ctx, s.sim.Node(0), &archive))
		for _, g := range s.groups {
			g.Close()
		}
		restore := func(store logstore.Store) error {
			_, err := groups.RestoreAll(ctx, store, filesMust(backup.NewReader(bytes.NewReader(archive.Bytes()))), groups.RestoreOptions{})
			return err
		}
		s.eachFault(func(f *filesFault) {
			dir := t.TempDir()
			defer os.RemoveAll(dir)
			store := filesMust(pebble.Open(dir))
			defer func() { store.Close() }()
			err := restore(filesStore{store.(filesFullStore), f})
			if f.crash {
				store.Close()
				store = filesMust(pebble.Open(dir))
			}
			if err != nil {
				if stored := filesMust(groups.InspectStore(ctx, store)); len(stored) > 0 || f.crash && f.at > 1 {
					s.expectRejected(f, store)
					if s.rand.IntN(3) == 0 {
						s.abandon(f, store, stored)
					} else if restore(filesStore{store.(filesFullStore), &filesFault{at: 1 + s.rand.Int64N(10)}}) != nil {
						s.expectRejected(f, store)
					}
				}
				if err := restore(store); err != nil {
					t.Fatalf("%v: the repeated restore: %v", f, err)
				}
			}
			for _, g := range filesMust(s.join(groups.WithStorage(store))) {
				if got := filesMust(g.Query(ctx, 0, groups.Strong)).Value; got != 1 {
					t.Fatalf("%v: a group has %d commands, want 1", f, got)
				}
				filesMust(g.Backup(ctx, io.Discard)) // reads the parts
				g.Close()
			}
		})
	})
}

func (s *filesService) expectRejected(f *filesFault, store logstore.Store) {
	_, joinErr := s.join(groups.WithStorage(store))
	for _, err := range []error{joinErr, mosaik.WithStorage(store)(new(node.Config))} {
		if err == nil || !strings.Contains(err.Error(), "repeat the restore") {
			s.t.Fatalf("%v: the store of an interrupted restore was not rejected: %v", f, err)
		}
	}
}

func (s *filesService) abandon(f *filesFault, store logstore.Store, stored []groups.StoredGroup) {
	for _, g := range stored {
		s.expectRejected(f, store)
		filesMust(0, groups.DeleteStored(s.t.Context(), store, g.Group))
	}
	if err := mosaik.WithStorage(store)(new(node.Config)); err != nil {
		s.t.Fatalf("%v: after the restore was abandoned: %v", f, err)
	}
}

type filesFullStore interface {
	logstore.Store
	logstore.Lister
	logstore.Notebook
}

// These types inject a fault into the operations that change a store.
type (
	filesStore struct {
		filesFullStore
		*filesFault
	}
	filesLog struct {
		logstore.Log
		*filesFault
	}
	filesImages struct {
		logstore.Images
		*filesFault
	}
	filesParts struct {
		logstore.Parts
		*filesFault
	}
	filesWriter struct {
		logstore.ImageWriter
		*filesFault
	}
)

func (s filesStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	log, err := s.filesFullStore.Open(group, notify)
	return filesLog{log, s.filesFault}, err
}

func (s filesStore) SaveNote(group id.ID, note []byte) error {
	return s.do(func() error { return s.filesFullStore.SaveNote(group, note) })
}

func (l filesLog) Images() logstore.Images { return filesImages{l.Log.Images(), l.filesFault} }

func (i filesImages) Parts() logstore.Parts {
	return filesParts{i.Images.(logstore.PartImages).Parts(), i.filesFault}
}

func (i filesImages) Drop(index uint64) error {
	return i.do(func() error { return i.Images.Drop(index) })
}

func (i filesImages) Create(index uint64) (logstore.ImageWriter, error) {
	return filesCreate(i.filesFault, i.Images.Create, index)
}

func (p filesParts) Enable() error  { return p.do(p.Parts.Enable) }
func (p filesParts) Disable() error { return p.do(p.Parts.Disable) }

func (p filesParts) Create(hash id.ID) (logstore.ImageWriter, error) {
	return filesCreate(p.filesFault, p.Parts.Create, hash)
}

func filesCreate[K any](f *filesFault, create func(K) (logstore.ImageWriter, error), key K) (logstore.ImageWriter, error) {
	if err := f.next(); err != nil {
		return nil, err
	}
	w, err := create(key)
	return filesWriter{w, f}, err
}

func (w filesWriter) Write(p []byte) (int, error) {
	if err := w.next(); err != nil {
		return 0, err
	}
	return w.ImageWriter.Write(p)
}

func (w filesWriter) Commit(meta []byte) error {
	defer w.Abort() // closes the file after an injected fault
	return w.do(func() error { return w.ImageWriter.Commit(meta) })
}
