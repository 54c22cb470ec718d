package transfer

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// maxInMemorySnapshot is the size in bytes of the largest snapshot that is stored in memory. A larger snapshot is
// rewritten for each member that fetches it. Storing three copies of 1 GiB made a join ten times slower, mostly because
// of page faults.
const maxInMemorySnapshot = 8 << 20

// newName returns a random name for a snapshot in the store. The raft index is not unique, because a snapshot of an
// earlier history may have the same index.
func newName() uint64 { return max(rand.Uint64(), Backup+1) }

// Take takes a view of the state machine for a marker and writes the snapshot in the background. A [Written] event
// reports the result. The applier calls Take.
func (s *Snapshots) Take(m *core.Marker) {
	if s.machine == nil || s.ctx.Err() != nil {
		return
	}
	view, err := s.takeView(s.machine.View)
	if err != nil {
		s.driver.Notify(Event{Kind: Written, ID: m.ID, Err: fmt.Errorf("the state machine's Snapshot: %w", err)})
		return
	}
	view = s.InSavedForm(view)
	if set := PartsOf(view); set != nil {
		set.MarkSaved()
	}
	ctx, cancel := context.WithCancel(s.ctx)
	x := &snapshot{marker: m.ID, name: newName(), cancel: cancel}
	if !s.add(x) {
		cancel()
		s.ReleaseView(view)
		return
	}
	s.work.Go(func() {
		defer cancel()
		kept, err := s.write(ctx, x, m, view)
		if !kept {
			s.ReleaseView(view)
		}
		if ctx.Err() != nil {
			return // the engine has dropped the snapshot
		}
		ev := Event{Kind: Written, ID: m.ID, Root: x.root, MayDiffer: s.mayDiffer.Load(), Err: err}
		if err != nil {
			ev.Root = id.ID{}
		}
		s.driver.Notify(ev)
	})
}

// write writes the snapshot of a view. If the snapshot is too large to store, write keeps the view and returns true.
// The snapshot is committed only after all its parts are stored.
func (s *Snapshots) write(ctx context.Context, x *snapshot, m *core.Marker, view View) (kept bool, err error) {
	if err := s.deferred.throttle(ctx, maxDeferredCalls); err != nil {
		return false, err
	}
	w, err := s.store.Create(x.name)
	if err != nil {
		return false, err
	}
	defer w.Abort()
	out := &boundedWriter{to: w}
	if !s.store.Lasting() && !x.alwaysStore {
		out.limit = maxInMemorySnapshot
	}
	chunker := snap.NewChunker(out, m.Chunk, m.State)
	if err := WriteView(ctx, s.driver.Guard, view, chunker); err != nil {
		return false, err
	}
	manifest, err := chunker.Manifest()
	if err != nil {
		return false, err
	}
	set := PartsOf(view)
	if set != nil {
		if manifest.Parts, err = set.Refs(ctx); err != nil {
			return false, err
		}
	}
	raw := manifest.Encode()
	if len(raw) > snap.MaxManifestSize {
		return false, snap.ErrManifest
	}
	if m.Trial { // before the commit, because a restart would restore the stored snapshot
		if err := s.tryRestore(ctx, view, manifest.Size); err != nil {
			return false, err
		}
	}
	var data logstore.Image
	if !out.full {
		if err := w.Commit(raw); err != nil {
			return false, err
		}
		if data, err = s.store.Open(x.name); err != nil {
			return false, err
		}
		view = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if x.dropped {
		if data != nil {
			s.deferred.add(func() { data.Close() })
			s.deleteLater(x.name)
		}
		return false, context.Canceled
	}
	x.root, x.manifest, x.raw, x.data, x.view = snap.RootOf(raw), manifest, raw, data, view
	x.stored, x.parts = data != nil, set.Clone()
	return view != nil, nil
}

// boundedWriter writes a snapshot until it exceeds a limit, and then discards all of it.
type boundedWriter struct {
	to    logstore.ImageWriter
	limit int  // in bytes; zero means no limit
	size  int  // bytes written so far
	full  bool // whether size has exceeded limit
}

func (w *boundedWriter) Write(p []byte) (int, error) {
	w.size += len(p)
	w.full = w.full || w.limit > 0 && w.size > w.limit
	if w.full {
		w.to.Abort()
		return len(p), nil
	}
	return w.to.Write(p)
}
