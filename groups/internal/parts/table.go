// Package parts manages the parts of a group's state on this node. A part is an immutable byte string that is too
// large to be rewritten with each snapshot.
//
// There are three levels, and each counts its references:
//
//	Set     maps keys to parts. Each state machine and each snapshot has its own Set.
//	part    is one value of a Set. Clones of the Set and open Readers share it.
//	file    is the content with a given hash, in the store or in memory. Parts with equal content share it.
//
// A new part holds its data in memory until the [Table] has hashed and stored it in the background. A file without
// references is removed. A file that cannot be read is fetched again by its hash.
package parts

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

var (
	// ErrNoPart reports that a set has no part with a key.
	ErrNoPart = errors.New("groups: no such part")

	// ErrDamaged reports that the file of a part cannot be read, and that it is being fetched again.
	ErrDamaged = errors.New("groups: a part of the state is damaged or missing on this member, and is being fetched again")

	// ErrClosed reports that the table has stopped or that a reader is closed.
	ErrClosed = sentinel.New(sentinel.Closed, "groups: closed")
)

const (
	maxQueuedBytes    = 32 << 20    // Throttle blocks while more bytes are waiting to be stored
	noSpaceRetryDelay = time.Second // between two attempts to store a part while the disk has no space
	maxOpenFiles      = 16          // limit on concurrent reads from the store
)

// Driver connects a [Table] to its group. The table calls it from its own goroutines.
type Driver interface {
	// FetchParts fetches parts from other members and stores them with [Table.Create].
	FetchParts(ctx context.Context, refs []snap.PartRef) error

	// PartsDamaged reports the number of damaged files. It must not block.
	PartsDamaged(n int)

	// PartsFailed reports that a part could not be stored, and that the table has stopped. It must not block.
	PartsFailed(err error)
}

// Table holds the files of one group on this node. The table and its sets and readers are safe for concurrent use.
// Its goroutines run only while there is work.
type Table struct {
	// The following fields are constant after Start.

	store  logstore.Parts // nil if the parts stay in memory
	driver Driver         // nil if the table was not started
	log    *slog.Logger
	buffer *memory.SharedBuffer // see LimitQueue

	ctx       context.Context // canceled by Stop
	cancel    context.CancelFunc
	work      sync.WaitGroup
	openFiles chan struct{} // semaphore for reads from the store
	newDamage chan struct{} // interrupts the backoff of runRepair

	erasure atomic.Bool // set by Set.Erase and cleared by TakeErasure

	mu      sync.Mutex // guards all following fields, and the mutable fields of all sets, parts and files
	stopped bool
	changed chan struct{} // closed at the next change; nil if no goroutine waits
	files   map[id.ID]*file
	kept    []*file // see Keep

	queue       []*part // parts that are waiting to be stored, oldest first
	queuedBytes int64   // size of queue and of the part that is being stored
	obsolete    []*file // files that are waiting to be removed
	damaged     map[*file]struct{}

	writing, removing, repairing bool // whether runWriter, runRemover and runRepair are running
}

// file is the content with one hash.
type file struct {
	hash     id.ID
	size     int64 // negative if no part has named the file yet
	refs     int
	intact   bool   // the content is stored, and no read of it has failed
	data     []byte // the content, if the table has no store
	removing bool   // runRemover is removing the file, so it must not be written
	version  uint64 // incremented when the stored content is replaced or removed
}

// NewTable returns an empty table. Until Start is called, its parts stay in memory and have no hash.
func NewTable() *Table {
	t := &Table{
		openFiles: make(chan struct{}, maxOpenFiles), newDamage: make(chan struct{}, 1),
		files: make(map[id.ID]*file), damaged: make(map[*file]struct{}),
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// Stored returns the parts that belong to a group's images, or nil if the store does not support parts.
func Stored(images logstore.Images) logstore.Parts {
	if p, ok := images.(logstore.PartImages); ok {
		return p.Parts()
	}
	return nil
}

// Enable prepares a durable store for the parts of a group.
func Enable(images logstore.Images) (logstore.Parts, error) {
	store := Stored(images)
	if store == nil {
		return nil, errors.New("the state has parts, but the store's images do not implement logstore.PartImages")
	}
	return store, store.Enable()
}

// Load makes the table use the store of images if that is durable. It lists the stored files without reading them, and
// retains them until the first call of Keep. Load must be called before Start.
func (t *Table) Load(images logstore.Images) (err error) {
	if !images.Lasting() {
		return nil
	}
	if t.store, err = Enable(images); err != nil {
		return err
	}
	hashes, err := t.store.List()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, hash := range hashes {
		f := t.acquireLocked(hash, -1)
		f.intact = true
		t.kept = append(t.kept, f)
	}
	return err
}

// LimitQueue makes the parts that wait to be stored share a buffer with other tables. It must be called before any set has a part.
func (t *Table) LimitQueue(buffer *memory.SharedBuffer) { t.buffer = buffer }

// Start enables the background work. It must be called before any set has a part.
func (t *Table) Start(d Driver, log *slog.Logger) { t.driver, t.log = d, log }

// Stop cancels the background work without waiting for it. Afterwards, reads fail, and no file is removed.
func (t *Table) Stop() {
	t.mu.Lock()
	t.stopped = true
	t.notifyLocked()
	t.mu.Unlock()
	t.cancel()
}

// Wait waits for the background work to finish. Stop must have been called.
func (t *Table) Wait() { t.work.Wait() }

// Keep retains the files of refs until the next call, even if no set has them. This keeps the parts of a failed fetch
// for the next attempt.
func (t *Table) Keep(refs []snap.PartRef) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.kept
	t.kept = nil
	for _, ref := range refs {
		t.kept = append(t.kept, t.acquireLocked(ref.Hash, ref.Size))
	}
	for _, f := range old {
		t.releaseLocked(f)
	}
}

// TakeErasure reports whether [Set.Erase] has been called since the last call of TakeErasure.
func (t *Table) TakeErasure() bool { return t.erasure.Swap(false) }

// Throttle blocks while too many bytes are waiting to be stored, or until the table stops.
func (t *Table) Throttle() {
	t.mu.Lock()
	defer t.mu.Unlock()
	_ = t.awaitLocked(context.Background(), func() bool { return t.queuedBytes <= min(maxQueuedBytes, t.buffer.Share()) })
}

// awaitLocked waits until ready returns true. It releases mu while it waits.
func (t *Table) awaitLocked(ctx context.Context, ready func() bool) error {
	for !t.stopped {
		if ready() {
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if t.changed == nil {
			t.changed = make(chan struct{})
		}
		changed := t.changed
		t.mu.Unlock()
		chans.Wait(ctx, changed)
		t.mu.Lock()
	}
	return ErrClosed
}

// notifyLocked wakes all callers of awaitLocked.
func (t *Table) notifyLocked() {
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}

// spawnLocked starts a background goroutine unless it is running. The goroutine must reset running before it returns.
func (t *Table) spawnLocked(running *bool, run func()) {
	if !*running && !t.stopped {
		*running = true
		t.work.Go(run)
	}
}

// acquireLocked returns a new reference to the file with a hash. The file need not be stored yet.
func (t *Table) acquireLocked(hash id.ID, size int64) *file {
	f := t.files[hash]
	if f == nil {
		f = &file{hash: hash, size: size}
		t.files[hash] = f
	}
	if f.size < 0 {
		f.size = size
	}
	f.refs++
	return f
}

// releaseLocked releases a reference to a file, and schedules its removal if that was the last one.
func (t *Table) releaseLocked(f *file) {
	f.refs--
	if f.refs > 0 {
		return
	}
	delete(t.damaged, f)
	if t.store == nil {
		delete(t.files, f.hash)
		return
	}
	t.obsolete = append(t.obsolete, f)
	t.spawnLocked(&t.removing, t.runRemover)
}

// runRemover removes obsolete files until there are none. It skips files that were acquired again.
func (t *Table) runRemover() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.obsolete) > 0 && !t.stopped {
		var files []*file
		var hashes []id.ID
		for _, f := range t.obsolete {
			if f.refs == 0 && !f.removing && t.files[f.hash] == f {
				f.removing, f.intact = true, false
				f.version++
				files, hashes = append(files, f), append(hashes, f.hash)
			}
		}
		t.obsolete = nil
		t.mu.Unlock()
		if err := t.store.Drop(hashes...); err != nil {
			t.log.Warn("cannot delete obsolete parts of the state; the next start tries again", "err", err)
		}
		t.mu.Lock()
		for _, f := range files {
			f.removing = false
			if f.refs == 0 {
				delete(t.files, f.hash)
			}
		}
		t.notifyLocked()
	}
	t.removing = false
}

// enqueueLocked passes a new part to runWriter.
func (t *Table) enqueueLocked(p *part) {
	if t.driver == nil || t.stopped {
		return
	}
	p.refs++
	t.queue = append(t.queue, p)
	t.queuedBytes += p.size
	t.spawnLocked(&t.writing, t.runWriter)
}

// runWriter hashes and stores the queued parts until there are none. It waits while the disk has no space, and
// stops the table if a write fails for another reason.
func (t *Table) runWriter() {
	t.buffer.AddUsers(1)
	defer t.buffer.AddUsers(-1)
	t.mu.Lock()
	for len(t.queue) > 0 && !t.stopped {
		p := t.queue[0]
		if p.refs > 1 { // otherwise the part was deleted while it was queued
			data := p.data
			t.mu.Unlock()
			f, err := t.write(data)
			if errors.Is(err, logstore.ErrNoSpace) {
				backoff.Sleep(t.ctx, noSpaceRetryDelay)
				t.mu.Lock()
				continue
			}
			if err != nil {
				if t.ctx.Err() == nil {
					t.driver.PartsFailed(fmt.Errorf("groups: store a part of the state: %w", err))
				}
				t.Stop()
				return
			}
			t.mu.Lock()
			p.file, p.data = f, nil
		}
		t.queue[0], t.queue = nil, t.queue[1:]
		t.queuedBytes -= p.size
		t.releasePartLocked(p)
		t.notifyLocked()
	}
	t.writing = false
	t.mu.Unlock()
}

// write returns a reference to an intact file with the given content. It writes the file unless it exists, as it does
// when the log is replayed after a restart.
func (t *Table) write(data []byte) (*file, error) {
	hash := id.ID(snap.HashOf(data))
	t.mu.Lock()
	f := t.acquireLocked(hash, int64(len(data)))
	intact := f.intact
	t.mu.Unlock()
	switch {
	case intact:
	case t.store == nil:
		t.markIntact(f, data)
	default:
		if err := t.writeFile(f, data); err != nil {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.releaseLocked(f)
			return nil, err
		}
		t.markIntact(f, nil)
	}
	return f, nil
}

// writeFile writes the content of a file to the store.
func (t *Table) writeFile(f *file, data []byte) error {
	w, err := t.createFile(f)
	if err != nil {
		return err
	}
	defer w.Abort()
	if _, err := w.Write(data); err != nil {
		return err
	}
	return w.Commit(nil)
}

// createFile starts writing a file to the store. The caller must hold a reference to f.
func (t *Table) createFile(f *file) (logstore.ImageWriter, error) {
	t.mu.Lock()
	err := t.awaitLocked(context.Background(), func() bool { return !f.removing })
	t.mu.Unlock()
	if err != nil {
		return nil, err
	}
	return t.store.Create(f.hash)
}

// markIntact records that a file is stored. data is its content if the table has no store.
func (t *Table) markIntact(f *file, data []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f.intact, f.data = true, data
	f.version++
	delete(t.damaged, f)
	t.notifyLocked()
}
