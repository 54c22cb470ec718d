package transfer

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// A fetch restores the new state beside the old state, as long as the rest of the snapshot fits into the node's memory limit.
// Otherwise the member releases the old state, and queries wait for the new state:
//
//   - A member with a durable store stages the snapshot: it abandons the new state machine and only stores the chunks. Once
//     raft has accepted the snapshot, Install releases the old state and restores the stored copy.
//   - An in-memory member asks the engine to release the old state, and then continues; see core.RequestRelease.

// Releaser is a [Snapshotter] that can free its state before the next state is ready. The applier calls its methods.
type Releaser interface {
	// ReleaseState frees all states. Until the next Install or reset, queries wait, and no command may be applied.
	ReleaseState()

	// ReleasePreReset frees the state from before a reset, if there is one. Weak queries wait until the new state is visible.
	ReleasePreReset()
}

// errStaged interrupts a Restore whose state does not fit.
var errStaged = errors.New("groups: two states do not fit into the memory limit; the snapshot will be restored from the store")

// LimitMemory keeps fetches within the node's budget, and their chunks within a buffer that all groups share. It must be called
// before the first fetch, and has no effect unless the state machine is a [Releaser].
func (s *Snapshots) LimitMemory(budget *memory.Budget, chunks *memory.SharedBuffer) {
	if r, ok := s.machine.(Releaser); ok && budget != nil {
		s.limits = memoryLimits{budget, chunks, r, make(chan struct{}, 1)}
	}
}

// memoryLimits is the zero value on a node without a memory limit.
type memoryLimits struct {
	budget   *memory.Budget
	chunks   *memory.SharedBuffer
	machine  Releaser
	released chan struct{} // signaled by ReleaseState
}

// fits reports whether the memory can hold the chunks that the state machine has not read yet, and further bytes. A state is
// often larger than its snapshot, so the fetch checks before each chunk.
func (f *fetch) fits(further int64) bool {
	unread := f.manifest.Size - int64(f.chunksWritten)*int64(f.manifest.Chunk)
	return f.limits.budget.Fits(unread + further + f.loadingBytes())
}

// makeRoom releases the old state of an in-memory member unless fits returns true. It fails only if the fetch is canceled.
func (f *fetch) makeRoom(further int64) error {
	if f.released || f.fits(further) {
		return nil
	}
	f.needsRoom.Store(true)
	defer f.needsRoom.Store(false)
	select {
	case <-f.limits.released: // left by an earlier fetch
	default:
	}
	for {
		f.driver.Notify(Event{Kind: NeedsMemory})
		select {
		case <-f.limits.released:
			f.released = true
			return nil
		case <-time.After(planInterval):
		case <-f.ctx.Done():
			return f.ctx.Err()
		}
	}
}

// ReleaseState frees the state and the snapshots that are views of it. The applier calls it.
func (s *Snapshots) ReleaseState() error {
	s.log.Info("releasing the old state, because two states do not fit into the memory limit; local reads wait for the snapshot")
	s.mu.Lock()
	for _, x := range s.byMarker {
		if x.view != nil {
			s.dropLocked(x)
		}
	}
	s.mu.Unlock()
	defer chans.Signal(s.limits.released)
	return s.driver.Guard(s.limits.machine.ReleaseState)
}

// ReleasePreReset frees the state from before a reset if the memory is full. The applier calls it while it replays the log.
func (s *Snapshots) ReleasePreReset() {
	if s.limits.budget.Full() {
		s.limits.machine.ReleasePreReset()
	}
}

// openStaged opens a staged snapshot for Install, because the engine may drop the snapshot before the applier gets to it.
func (f *fetch) openStaged() error {
	f.discardState()
	abandoned := f.set // Restore may have modified it
	f.state, f.set = nil, f.partsIn(f.manifest)
	abandoned.Release()
	data, err := f.store.Open(f.name)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stagedImages == nil {
		f.stagedImages = make(map[uint64]logstore.Image)
	}
	f.stagedImages[f.name] = data
	if f.closed {
		f.closeStagedLocked(f.name)
	}
	return nil
}

// closeStagedLocked closes the staged snapshot with a name in the background, if it is open.
func (s *Snapshots) closeStagedLocked(name uint64) {
	if data := s.stagedImages[name]; data != nil {
		delete(s.stagedImages, name)
		s.deferred.add(func() { data.Close() })
	}
}

// installStaged releases the old state, and restores a staged snapshot.
func (s *Snapshots) installStaged(p *Prepared, user core.Index) error {
	s.mu.Lock()
	data := s.stagedImages[p.name]
	delete(s.stagedImages, p.name)
	s.mu.Unlock()
	if data == nil {
		return errSnapshotMissing
	}
	defer data.Close()
	if err := s.ReleaseState(); err != nil {
		return err
	}
	s.awaitFreed(data.Size())
	return s.restoreImage(data, p.set, user)
}

// freeTimeout is how long a member waits for the iterations and backups that still use its released state.
const freeTimeout = 20 * time.Second

// awaitFreed waits until most of a snapshot of the given size fits into the memory. The whole snapshot may not fit even without
// the old state, because the other members accept data until their memory is full.
func (s *Snapshots) awaitFreed(size int64) {
	ctx, cancel := context.WithTimeout(s.ctx, freeTimeout)
	defer cancel()
	for ctx.Err() == nil && !s.limits.budget.Fits(size/4*3) {
		backoff.Sleep(ctx, time.Second)
	}
}

// Staged reports whether Install restores the state from the store. p may be nil.
func (p *Prepared) Staged() bool { return p != nil && p.staged }
