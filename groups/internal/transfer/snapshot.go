package transfer

import (
	"context"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// snapshot is the state of a group at one marker in its log.
type snapshot struct {
	marker      uint64
	name        uint64             // name in the store
	cancel      context.CancelFunc // cancels the write
	alwaysStore bool               // store the snapshot even if it is large

	// The following fields are set once the snapshot is written. Either data or view is set, except while
	// adopt opens the snapshot and if that fails.
	stored   bool // the store has an image with this name
	root     id.ID
	manifest *snap.Manifest
	raw      []byte // encoded manifest
	data     logstore.Image
	view     View
	parts    *parts.Set // nil if the state machine does not support parts

	readers  int          // guarded by Snapshots.mu
	dropped  bool         // guarded by Snapshots.mu; if set, the last reader closes the snapshot
	damaged  bool         // guarded by Snapshots.mu; set by Verify
	unopened bool         // guarded by Snapshots.mu; set if adopt has failed to open the image
	used     atomic.Int64 // time of the latest Used event
}

// written reports whether the snapshot can be served.
func (s *snapshot) written() bool { return s.data != nil || s.view != nil }

// free releases the resources of a snapshot in the background. The caller must hold s.mu.
func (s *Snapshots) free(x *snapshot) {
	if x.data != nil {
		s.deferred.add(func() { x.data.Close() }) // closing a deleted file frees its blocks, which takes about a second per GB
	}
	if x.view != nil {
		s.releaseLater(x.view)
	}
}

// deleteLater deletes an image from the store in the background.
func (s *Snapshots) deleteLater(name uint64) {
	s.deferred.add(func() {
		if err := s.store.Drop(name); err != nil {
			s.log.Warn("cannot delete an obsolete snapshot or backup", "name", name, "err", err)
		}
	})
}

// add registers a snapshot. It returns false after Close.
func (s *Snapshots) add(x *snapshot) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	if s.byMarker == nil {
		s.byMarker = make(map[uint64]*snapshot)
	}
	s.byMarker[x.marker] = x
	return true
}

// MaxSize returns the size in bytes of the largest written snapshot, without its parts. It is zero if there is none.
func (s *Snapshots) MaxSize() (size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.byMarker {
		if x.manifest != nil {
			size = max(size, x.manifest.Size)
		}
	}
	return size
}

// Drop deletes the snapshot at a marker in the background.
func (s *Snapshots) Drop(marker uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.byMarker[marker]; x != nil {
		if x.stored {
			s.deleteLater(x.name) // before its parts
		}
		s.dropLocked(x)
	}
}

func (s *Snapshots) dropLocked(x *snapshot) {
	delete(s.byMarker, x.marker)
	x.cancel()
	x.dropped = true
	if x.parts != nil {
		s.deferred.add(x.parts.Release) // an idle stream may retain the snapshot for a long time, but does not need its parts
	}
	if x.readers == 0 {
		s.free(x)
	}
}

func (s *Snapshots) releaseLocked(x *snapshot) {
	x.readers--
	if x.dropped && x.readers == 0 {
		s.free(x)
	}
}

// markUsed reports to the engine that a member is reading the snapshot with the given root, if there is one.
func (s *Snapshots) markUsed(root id.ID) {
	x, _ := s.open(root)
	if x == nil {
		return
	}
	defer x.close()
	if now := int64(s.driver.Now()); now-x.used.Load() >= int64(usedInterval) {
		x.used.Store(now)
		s.driver.Notify(Event{Kind: Used, ID: x.marker})
	}
}

// reader reads a snapshot for one stream.
type reader struct {
	*snapshot
	snapshots *Snapshots
	cursor    *cursor // set once a chunk was read from view
}

// open returns a reader of the snapshot with the given root, or a status that explains why there is none.
func (s *Snapshots) open(root id.ID) (*reader, snap.Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := snap.StatusNotFound
	for _, x := range s.byMarker {
		if x.unopened {
			continue
		}
		if !x.written() {
			status = snap.StatusNotReady // the root of this snapshot is not known yet
		} else if x.root == root {
			x.readers++
			return &reader{snapshot: x, snapshots: s}, snap.StatusOK
		}
	}
	return nil, status
}

// valid reports whether the snapshot has not been dropped.
func (r *reader) valid() bool {
	r.snapshots.mu.Lock()
	defer r.snapshots.mu.Unlock()
	return !r.dropped
}

// chunk appends a chunk to dst.
func (r *reader) chunk(n int, dst []byte) ([]byte, error) {
	if r.view != nil {
		if r.cursor != nil && n < r.cursor.next {
			r.cursor.close()
			r.cursor = nil
		}
		if r.cursor == nil {
			r.cursor = newCursor(r.snapshots.driver.Guard, r.view, r.manifest.Chunk)
		}
		return r.cursor.read(n, dst)
	}
	head, size := len(dst), r.manifest.ChunkSize(n)
	dst = append(dst, make([]byte, size)...)
	if k, err := r.data.ReadAt(dst[head:], int64(n)*int64(r.manifest.Chunk)); k < size {
		return nil, err
	}
	return dst, nil
}

func (r *reader) close() {
	if r.cursor != nil {
		r.cursor.close()
	}
	r.snapshots.mu.Lock()
	defer r.snapshots.mu.Unlock()
	r.snapshots.releaseLocked(r.snapshot)
}
