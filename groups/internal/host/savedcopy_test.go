package host

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// memArchive is a durable store that keeps only the names of its files, and one note.
type memArchive struct {
	logstore.Store
	names []string
	note  []byte
}

func (*memArchive) Durable() bool                    { return true }
func (a *memArchive) LoadNote(id.ID) ([]byte, error) { return a.note, nil }

func (a *memArchive) SaveNote(_ id.ID, note []byte) error {
	a.note = note
	return nil
}

func (a *memArchive) ListArchive(id.ID) (paths []string, _ error) {
	for _, name := range a.names {
		paths = append(paths, filepath.Join("archive", name))
	}
	return paths, nil
}

func (a *memArchive) AddToArchive(_ id.ID, name string, write func(io.Writer) error) (string, error) {
	if err := write(io.Discard); err != nil {
		return "", err
	}
	if !slices.Contains(a.names, name) {
		a.names = append(a.names, name)
	}
	return filepath.Join("archive", name), nil
}

func (a *memArchive) AddTemporaryFile(group id.ID, name string, write func(io.Writer) error) (string, error) {
	return a.AddToArchive(group, name, write)
}

func (a *memArchive) RemoveFromArchive(_ id.ID, name string) error {
	a.names = slices.DeleteFunc(a.names, func(other string) bool { return other == name })
	return nil
}

// copyNames returns the names of the copies of the histories 1 to n.
func copyNames(n byte, suffix string) (names []string) {
	for i := range n {
		names = append(names, HistoryName(core.HistoryID{i + 1})+suffix)
	}
	return names
}

// The engine erases the log after a response without a failure. A merge that drops writes gets that response only if the store has
// the copy and the number of these writes.
func TestSaveCopyResponds(t *testing.T) {
	t.Parallel()
	saved, skipped, failed := []string{"failed: false, stored drops: 3"}, []string{"failed: false, stored drops: 0"}, []string{"failed: true, stored drops: 0"}
	for name, c := range map[string]struct {
		existing  []string
		history   byte
		temporary bool
		err       error
		stops     bool // the group stops during the write
		want      []string
	}{
		"first copy":                       {history: 1, want: saved},
		"too many copies":                  {existing: copyNames(maxSavedCopies, ".backup"), history: 9, want: failed},
		"copy of an earlier attempt":       {existing: copyNames(maxSavedCopies, ".backup"), history: 1, want: saved},
		"temporary copies are not counted": {existing: copyNames(maxSavedCopies, temporarySuffix), history: 9, want: saved},
		"failed snapshot":                  {history: 1, err: ErrSnapshotFailed, want: failed},
		"failed snapshot without drops":    {history: 1, err: ErrSnapshotFailed, temporary: true, want: skipped},
		"interrupted snapshot":             {history: 1, err: ErrSnapshotFailed, temporary: true, stops: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store, engine := &memArchive{Store: logstore.Memory(), names: c.existing}, new(fakeEngine)
				var responses []string
				engine.onRequest = func(q *core.Request) {
					responses = append(responses, fmt.Sprintf("failed: %v, stored drops: %d", q.Failure != "", readDropReport(store, id.ID{}).writes()))
				}
				g := newTestGroup(t, engine, new(sumMachine), GroupConfig{
					Storage: store,
					WriteBackup: func(_ context.Context, g *Group, _ io.Writer) error {
						if c.stops {
							g.snapshots.Stop()
						}
						return c.err
					},
				})
				g.loop.saveCopy(core.Event{From: core.HistoryID{c.history}, Into: core.HistoryID{10}, Temporary: c.temporary,
					Dropped: wire.Drops{Writes: 3, Bound: wire.Exact}})
				synctest.Wait()
				if !slices.Equal(responses, c.want) {
					t.Errorf("the engine has received %q, want %q", responses, c.want)
				}
			})
		})
	}
}

// volatileArchive is an archive that does not survive a restart.
type volatileArchive struct{ *memArchive }

func (volatileArchive) Durable() bool { return false }

func TestOnlyDurableStoresSaveCopies(t *testing.T) {
	t.Parallel()
	for store, want := range map[logstore.Store]bool{new(memArchive): true, volatileArchive{}: false} {
		cfg := GroupConfig{Storage: store, WriteBackup: func(context.Context, *Group, io.Writer) error { return nil }}
		if got := cfg.savesCopies(); got != want {
			t.Errorf("savesCopies is %v for %T", got, store)
		}
	}
}

// The report of dropped writes names the copy at its current path after the store was moved.
func TestCopyIsFoundInMovedStore(t *testing.T) {
	t.Parallel()
	store := &memArchive{Store: logstore.Memory(), names: copyNames(1, ".backup")}
	g := newTestGroup(t, new(fakeEngine), new(sumMachine), GroupConfig{Storage: store})
	g.copies.recordDrops(&core.Event{From: core.HistoryID{1}, Dropped: wire.Drops{Writes: 1}}, filepath.Join("elsewhere", store.names[0]))
	g.copies.storeDropReport()
	g.copies.load()
	if got, want := g.metrics.drops.Load().Copy, filepath.Join("archive", store.names[0]); got != want {
		t.Errorf("the report names %q, want %q", got, want)
	}
}

func TestNoteOmitsDeletedCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := &memArchive{Store: logstore.Memory(), names: copyNames(1, ".backup")}
		g := newTestGroup(t, new(fakeEngine), new(sumMachine), GroupConfig{Storage: store})
		path := filepath.Join("archive", store.names[0])
		g.copies.recordDrops(&core.Event{From: core.HistoryID{1}, Dropped: wire.Drops{Writes: 1}}, path)
		for _, exists := range []bool{true, false} {
			time.Sleep(copyCheckInterval)
			if note := g.Note(g.State()); !strings.Contains(note, "acknowledged write") || strings.Contains(note, path) != exists {
				t.Errorf("the file exists: %v; the note is %q", exists, note)
			}
			store.names = nil
		}
	})
}

// Each temporary copy is deleted after its own merge. The status offers a restore of the remaining copy only while that would
// discard no state.
func TestTemporaryCopiesAreKeptApart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := &memArchive{Store: logstore.Memory(), names: copyNames(2, temporarySuffix)}
		g := newTestGroup(t, new(fakeEngine), new(sumMachine), GroupConfig{Storage: store})
		g.copies.load()
		synctest.Wait()
		g.loop.removeTemporaryCopy(core.HistoryID{2})
		synctest.Wait()
		if want := copyNames(1, temporarySuffix); !slices.Equal(store.names, want) {
			t.Errorf("the store has %q, want %q", store.names, want)
		}
		offersRestore := func(s core.Status) bool { return g.copies.restoreAdvice(&State{Status: s}) != nil }
		if !offersRestore(core.Status{}) {
			t.Error("a member without a state is not offered its copy")
		}
		if offersRestore(core.Status{HistoryID: core.HistoryID{1}}) {
			t.Error("a member is offered the copy of its current history")
		}
		if offersRestore(core.Status{Member: 1, Members: []core.Member{{ID: 1}}}) {
			t.Error("a member of another history is offered its copy")
		}
		g.cfg.Engine.Restored = true
		if offersRestore(core.Status{}) {
			t.Error("a restored member is offered its copy")
		}
	})
}
