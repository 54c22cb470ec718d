package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// Saved holds the snapshots that were in a member's store at startup.
type Saved struct {
	all     []*snapshot
	engine  []core.SavedSnapshot
	corrupt []uint64 // names of the snapshots whose metadata is invalid
}

// OpenSaved opens the snapshots in a store, which it does not modify. It skips corrupt snapshots; the member then uses
// an older snapshot or its log. It fails after any other error, because the snapshot may be intact.
func OpenSaved(store logstore.Images, log *slog.Logger) (*Saved, error) {
	saved := new(Saved)
	if !store.Lasting() {
		return saved, nil
	}
	list, err := store.List()
	if err != nil {
		return nil, err
	}
	for _, index := range list {
		if index == Backup {
			continue
		}
		x, state, err := load(store, index)
		if errors.Is(err, logstore.ErrCorrupt) {
			log.Warn("skipping a corrupt snapshot", "name", index, "err", err)
			saved.corrupt = append(saved.corrupt, index)
			continue
		}
		if err != nil {
			saved.Close()
			return nil, err
		}
		x.marker = uint64(len(saved.all) + 1)
		saved.all = append(saved.all, x)
		saved.engine = append(saved.engine, core.SavedSnapshot{Marker: x.marker, State: state, Root: x.root})
	}
	return saved, nil
}

// load opens a snapshot and decodes its metadata. The error wraps logstore.ErrCorrupt if the metadata is invalid.
func load(store logstore.Images, index uint64) (*snapshot, *core.State, error) {
	data, err := store.Open(index)
	if err != nil {
		return nil, nil, err
	}
	raw := data.Meta()
	var state *core.State
	manifest, err := snap.DecodeManifest(raw)
	if err == nil {
		state, err = core.DecodeState(manifest.Engine)
	}
	if err != nil {
		data.Close()
		return nil, nil, fmt.Errorf("%w: %w", err, logstore.ErrCorrupt)
	}
	return &snapshot{name: index, cancel: func() {}, root: snap.RootOf(raw), manifest: manifest, raw: raw, data: data}, state, nil
}

// CaughtUp deletes the data that a member with a complete state no longer needs: the corrupt snapshots and the parts of
// an earlier run, and the parts that were kept for a later fetch. Only the group's loop may call it.
func (s *Snapshots) CaughtUp() {
	for _, name := range s.corrupt {
		s.deleteLater(name)
	}
	s.corrupt = nil
	if s.parts != nil && s.fetch == nil {
		s.parts.Keep(nil)
	}
}

// Engine returns the engine's part of the snapshots.
func (s *Saved) Engine() []core.SavedSnapshot { return s.engine }

// Open returns the state machine's data in the snapshot with a marker, or nil if there is none, and the parts of the
// snapshot. The reader is valid until Close.
func (s *Saved) Open(marker uint64) (io.Reader, []snap.PartRef) {
	for _, x := range s.all {
		if x.marker == marker {
			return content(x.data), x.manifest.Parts
		}
	}
	return nil, nil
}

// Close closes the snapshots that [New] has not taken over.
func (s *Saved) Close() {
	for _, x := range s.all {
		x.data.Close()
	}
	s.all = nil
}

func content(data logstore.Image) io.Reader { return io.NewSectionReader(data, 0, data.Size()) }

// checkedReader records a failed read, which a state machine may mistake for the end of its state.
type checkedReader struct {
	src io.Reader
	err error // never io.EOF
}

func (r *checkedReader) Read(p []byte) (int, error) {
	n, err := r.src.Read(p)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

// Pin retains the snapshot with a marker until [Snapshots.Restore] has read it, even if the engine drops it first.
func (s *Snapshots) Pin(marker uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.byMarker[marker]; x != nil && x.data != nil && s.pinned == nil {
		x.readers++
		s.pinned, s.pinnedParts = x, x.parts.Clone()
	}
}

// unpin returns a reader of the pinned snapshot, or nil if there is none, and the parts of the snapshot.
func (s *Snapshots) unpin() (*reader, *parts.Set) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x, set := s.pinned, s.pinnedParts
	if x == nil {
		return nil, nil
	}
	s.pinned, s.pinnedParts = nil, nil
	return &reader{snapshot: x, snapshots: s}, set
}

// Restore installs the pinned snapshot, whose last command has the given user index. The applier calls it.
func (s *Snapshots) Restore(user core.Index) error {
	x, set := s.unpin()
	if x == nil {
		return errors.New("groups: the snapshot that the engine starts from is missing")
	}
	defer x.close()
	if s.machine == nil {
		return errors.New("groups: the state is in a snapshot, but the state machine is not a Snapshotter")
	}
	if set != nil {
		set.Repair()
	} else if len(x.manifest.Parts) > 0 {
		return ErrNotPartKeeper
	}
	return s.restoreImage(x.data, set, user)
}

// restoreImage reads a stored snapshot into a new state machine and installs it.
func (s *Snapshots) restoreImage(data logstore.Image, set *parts.Set, user core.Index) error {
	src, done := s.startLoad(data)
	defer done()
	var err error
	p := s.driver.Guard(func() {
		var prepared any
		in := &checkedReader{src: src}
		prepared, err = s.machine.Prepare(in, set)
		err = cmp.Or(err, in.err)
		if err == nil {
			s.machine.Install(prepared, user)
		}
	})
	if p != nil {
		return p
	}
	if err != nil {
		return fmt.Errorf("groups: read the saved state after command %d: %w", user, err)
	}
	return nil
}

// dirRemover is an optional interface of a [logstore.Images] that keeps the files of each group in directories.
type dirRemover interface {
	// RemoveEmptyDirs removes the group's directories that have no files. No file of the group may be created during the call.
	RemoveEmptyDirs()
}

// Forget deletes all snapshots and parts of a group from its store. The group must not be running.
func Forget(store logstore.Images) error {
	list, err := store.List()
	for _, index := range list {
		if failed := store.Drop(index); failed != nil {
			err = errors.Join(err, fmt.Errorf("drop snapshot %d: %w", index, failed))
		}
	}
	if stored := parts.Stored(store); stored != nil && err == nil {
		err = stored.Disable()
	}
	if dirs, ok := store.(dirRemover); ok && err == nil {
		dirs.RemoveEmptyDirs()
	}
	return err
}
