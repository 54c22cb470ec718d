package parts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestModel runs random operations on a table and on a model that has no reference counts. Each set and reader must
// always return its content. Whenever the store has caught up, exactly the files that are reachable from a set, a reader
// or Keep must exist, and the reference counts must equal the numbers of holders.
func TestModel(t *testing.T) {
	for seed := range tier.Pick[uint64](16, 100, 5000) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &model{t: t, rng: rand.New(rand.NewPCG(seed, 0))}
				m.store = &fakeStore{durable: seed%4 != 0, files: make(map[id.ID][]byte)}
				m.start()
				defer m.stop()
				for range 200 {
					m.step()
					m.check()
				}
				m.releaseAll()
				m.check()
			})
		})
	}
}

// There are few keys and contents, so that parts are often replaced and often share a file.
const (
	numKeys    = 3
	maxSets    = 4
	maxReaders = 4
)

var contents = []string{"a", "bb", "ccc", "dddd", "eeeee", "ffffff", "ggggggg", "hhhhhhhh"}

func hashOf(content string) id.ID { return id.ID(snap.HashOf([]byte(content))) }

// modelPart is a part in the model. Clones and readers share the pointer.
type modelPart struct{ content string }

type modelSet struct {
	*Set
	want map[uint64]*modelPart
}

type modelReader struct {
	*Reader
	want *modelPart
}

// model holds the expected state of a table. It is also the table's Driver.
type model struct {
	t     *testing.T
	rng   *rand.Rand
	store *fakeStore
	table *Table

	sets    []modelSet
	readers []modelReader
	kept    []id.ID
	history []string
}

func (m *model) record(format string, args ...any) {
	m.history = append(m.history, fmt.Sprintf(format, args...))
}

func (m *model) fatalf(format string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("%s, after:\n%s", fmt.Sprintf(format, args...), strings.Join(m.history, "\n"))
}

func (m *model) start() {
	m.table = NewTable()
	if err := m.table.Load(fakeImages{store: m.store}); err != nil {
		m.fatalf("Load: %v", err)
	}
	m.table.Start(m, slog.New(slog.DiscardHandler))
	m.kept, _ = m.store.List()
}

func (m *model) stop() {
	m.table.Stop()
	m.store.resume()
	m.table.Wait()
}

func (m *model) step() {
	if len(m.sets) == 0 {
		m.sets = append(m.sets, modelSet{m.table.NewSet(nil), make(map[uint64]*modelPart)})
	}
	i, key := m.rng.IntN(len(m.sets)), m.rng.Uint64N(numKeys)
	s, paused := m.sets[i], m.store.paused()
	switch op := m.rng.IntN(100); {
	case op < 30:
		p := &modelPart{contents[m.rng.IntN(len(contents))]}
		m.record("set %d: put %q at %d", i, p.content, key)
		s.Put(key, []byte(p.content))
		s.want[key] = p
	case op < 42:
		m.record("set %d: delete %d", i, key)
		s.Delete(key)
		delete(s.want, key)
	case op < 47 && len(m.sets) < maxSets:
		m.record("set %d: clone", i)
		m.sets = append(m.sets, modelSet{s.Clone(), maps.Clone(s.want)})
	case op < 54:
		m.record("set %d: release", i)
		s.Release()
		m.sets = slices.Delete(m.sets, i, i+1)
	case op < 62 && len(m.readers) < maxReaders && s.want[key] != nil:
		m.record("set %d: open %d", i, key)
		m.readers = append(m.readers, modelReader{m.open(s, key), s.want[key]})
	case op < 68 && len(m.readers) > 0:
		m.closeReader(m.rng.IntN(len(m.readers)))
	case op < 71 && m.store.durable:
		m.record("pause writes")
		m.store.writes.pause()
	case op < 77 && m.store.durable:
		m.record("pause drops")
		m.store.drops.pause()
	case op < 85 || paused: // the remaining operations wait for the store
		m.record("resume the store")
		m.store.resume()
	case op < 90:
		m.record("set %d: keep the first %d parts", i, key)
		refs := m.refs(s)
		m.keep(refs[:min(len(refs), int(key))])
	case op < 94 && len(m.sets) < maxSets:
		m.record("set %d: load its snapshot", i)
		m.load(s, m.refs(s))
	case op < 98 && m.store.durable && s.want[key] != nil:
		m.record("set %d: lose the file of %d", i, key)
		m.loseFile(s, key)
	case m.store.durable:
		m.record("set %d: restart from its snapshot", i)
		refs := m.refs(s)
		m.stop()
		m.releaseAll() // a stopped table removes no files
		m.start()
		m.load(s, refs)
	}
}

func (m *model) open(s modelSet, key uint64) *Reader {
	r, err := s.Open(key)
	if err != nil {
		m.fatalf("Open(%d): %v", key, err)
	}
	return r
}

func (m *model) closeReader(i int) {
	m.record("reader %d: close", i)
	r := m.readers[i]
	m.readers = slices.Delete(m.readers, i, i+1)
	r.Close()
	r.Close() // must not release the part again
	if _, err := r.ReadAt(make([]byte, 1), 0); !errors.Is(err, ErrClosed) {
		m.fatalf("ReadAt after Close: %v", err)
	}
}

// refs returns the references of a set, and checks them.
func (m *model) refs(s modelSet) []snap.PartRef {
	var want []snap.PartRef
	for _, key := range slices.Sorted(maps.Keys(s.want)) {
		content := s.want[key].content
		want = append(want, snap.PartRef{Key: key, Size: int64(len(content)), Hash: hashOf(content)})
	}
	got, err := s.Refs(m.t.Context())
	if err != nil || !slices.Equal(got, want) {
		m.fatalf("Refs = %v, %v, want %v", got, err, want)
	}
	return got
}

func (m *model) keep(refs []snap.PartRef) {
	m.table.Keep(refs)
	m.kept = nil
	for _, ref := range refs {
		m.kept = append(m.kept, ref.Hash)
	}
}

// load adds a set with the given references of s. It shares the files of s, but not its parts.
func (m *model) load(s modelSet, refs []snap.PartRef) {
	loaded := modelSet{m.table.NewSet(refs), make(map[uint64]*modelPart)}
	for key, p := range s.want {
		loaded.want[key] = &modelPart{p.content}
	}
	m.sets = append(m.sets, loaded)
}

// loseFile deletes the file of a part from the store, and waits for the repair that the next read starts.
func (m *model) loseFile(s modelSet, key uint64) {
	r := m.open(s, key)
	defer r.Close()
	m.store.Drop(hashOf(s.want[key].content))
	if _, err := r.ReadAt(make([]byte, 1), 0); !errors.Is(err, ErrDamaged) {
		m.fatalf("ReadAt of a lost file: %v", err)
	}
	if err := r.Wait(m.t.Context()); err != nil {
		m.fatalf("Wait: %v", err)
	}
}

func (m *model) releaseAll() {
	m.record("release everything")
	m.store.resume()
	m.keep(nil)
	for _, s := range m.sets {
		s.Release()
	}
	for _, r := range m.readers {
		r.Close()
	}
	m.sets, m.readers = nil, nil
}

// check waits for the background work, and compares the table with the model.
func (m *model) check() {
	synctest.Wait()
	holders, actual := make(map[*modelPart]int), make(map[*modelPart]*part)
	checkPart := func(r *Reader, want *modelPart) {
		got := make([]byte, r.Size())
		if _, err := r.ReadAt(got, 0); err != nil || string(got) != want.content {
			m.fatalf("read %q, %v, want %q", got, err, want.content)
		}
		holders[want]++
		actual[want] = r.part
	}
	for _, r := range m.readers {
		checkPart(r.Reader, r.want)
	}
	for i, s := range m.sets {
		for key := range uint64(numKeys) {
			if want := s.want[key]; want != nil {
				r := m.open(s, key)
				checkPart(r, want)
				r.Close()
			} else if _, err := s.Open(key); !errors.Is(err, ErrNoPart) {
				m.fatalf("set %d: Open(%d) of a deleted part: %v", i, key, err)
			}
		}
	}
	if m.store.paused() {
		return // the queue holds further references, and obsolete files still exist
	}
	wantFiles := make(map[id.ID]int)
	for _, hash := range m.kept {
		wantFiles[hash]++
	}
	for p, n := range holders {
		wantFiles[hashOf(p.content)]++
		if actual[p].refs != n {
			m.fatalf("part %q has %d references, want %d", p.content, actual[p].refs, n)
		}
	}
	m.checkFiles(wantFiles)
}

// checkFiles compares the files with their expected reference counts.
func (m *model) checkFiles(want map[id.ID]int) {
	stored, _ := m.store.List()
	for _, content := range contents {
		hash, refs := hashOf(content), 0
		f := m.table.files[hash]
		if f != nil {
			refs = f.refs
		}
		exists := want[hash] > 0
		if refs != want[hash] || (f != nil) != exists {
			m.fatalf("file %q is %+v, want %d references", content, f, want[hash])
		}
		if m.store.durable && slices.Contains(stored, hash) != exists {
			m.fatalf("file %q is stored: %v, want %v", content, !exists, exists)
		}
	}
	if m.table.queuedBytes != 0 || len(m.table.damaged) != 0 {
		m.fatalf("an idle table has %d queued bytes and %d damaged files", m.table.queuedBytes, len(m.table.damaged))
	}
}

// FetchParts acts as a member that has all contents.
func (m *model) FetchParts(_ context.Context, refs []snap.PartRef) error {
	for _, ref := range refs {
		w, err := m.table.Create(ref)
		if err != nil {
			return err
		}
		w.Write([]byte(contents[slices.IndexFunc(contents, func(c string) bool { return hashOf(c) == ref.Hash })]))
		if err := w.Commit(); err != nil {
			m.t.Errorf("Commit: %v", err)
		}
	}
	return nil
}

func (m *model) PartsDamaged(int)      {}
func (m *model) PartsFailed(err error) { m.t.Errorf("the table failed: %v", err) }

// gate blocks the callers of wait while it is paused.
type gate struct {
	mu      sync.Mutex
	resumed chan struct{} // nil unless the gate is paused
}

func (g *gate) pause() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.resumed == nil {
		g.resumed = make(chan struct{})
	}
}

func (g *gate) resume() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.resumed != nil {
		close(g.resumed)
		g.resumed = nil
	}
}

func (g *gate) wait() {
	g.mu.Lock()
	resumed := g.resumed
	g.mu.Unlock()
	if resumed != nil {
		<-resumed
	}
}

// fakeStore keeps files in memory. Its writes and drops can be paused separately, so that they overlap with later
// operations of the table.
type fakeStore struct {
	durable       bool // otherwise the table does not use the store
	writes, drops gate

	mu    sync.Mutex
	files map[id.ID][]byte
}

// paused must be called by the goroutine that pauses and resumes the store.
func (s *fakeStore) paused() bool { return s.writes.resumed != nil || s.drops.resumed != nil }

func (s *fakeStore) resume() {
	s.writes.resume()
	synctest.Wait() // keeps runs reproducible, and lets writes overtake drops
	s.drops.resume()
}

func (s *fakeStore) Enable() error  { return nil }
func (s *fakeStore) Disable() error { return nil }

func (s *fakeStore) Create(hash id.ID) (logstore.ImageWriter, error) {
	return &fakeWriter{store: s, hash: hash}, nil
}

func (s *fakeStore) Open(hash id.ID) (logstore.Image, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files[hash] == nil {
		return nil, logstore.ErrNoImage
	}
	return fakeImage{bytes.NewReader(s.files[hash])}, nil
}

func (s *fakeStore) List() ([]id.ID, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.files)), nil
}

func (s *fakeStore) Drop(hashes ...id.ID) error {
	s.drops.wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, hash := range hashes {
		delete(s.files, hash)
	}
	return nil
}

type fakeWriter struct {
	bytes.Buffer
	store *fakeStore
	hash  id.ID
}

func (w *fakeWriter) Commit([]byte) error {
	w.store.writes.wait()
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	w.store.files[w.hash] = w.Bytes()
	return nil
}

func (w *fakeWriter) Abort() {}

type fakeImage struct{ *bytes.Reader }

func (fakeImage) Meta() []byte { return nil }
func (fakeImage) Close() error { return nil }

// fakeImages provides the methods of logstore.PartImages that a table calls.
type fakeImages struct {
	logstore.Images
	store *fakeStore
}

func (f fakeImages) Lasting() bool         { return f.store.durable }
func (f fakeImages) Parts() logstore.Parts { return f.store }
