package parts

import (
	"errors"
	"io"
	"time"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

const (
	minRepairBackoff = 250 * time.Millisecond
	maxRepairBackoff = 8 * time.Second
	repairTimeout    = 20 * time.Second // see Set.Copy; less than the time for which the receiver of a backup waits
)

// markDamagedLocked records that a file cannot be read, and starts its repair.
func (t *Table) markDamagedLocked(f *file) {
	if _, known := t.damaged[f]; known {
		return
	}
	f.intact = false
	t.damaged[f] = struct{}{}
	chans.Signal(t.newDamage)
	t.spawnLocked(&t.repairing, t.runRepair)
}

// runRepair repairs the damaged files until there are none. It retries with backoff.
func (t *Table) runRepair() {
	for backoff := minRepairBackoff; ; backoff = min(2*backoff, maxRepairBackoff) {
		if chans.Ready(t.newDamage) {
			backoff = minRepairBackoff
		}
		if t.repairAll(backoff == minRepairBackoff) > 0 {
			timer := time.NewTimer(backoff)
			select {
			case <-timer.C:
			case <-t.newDamage:
				backoff = minRepairBackoff / 2
			case <-t.ctx.Done():
			}
			timer.Stop()
			continue
		}
		t.mu.Lock()
		t.repairing = len(t.damaged) > 0 && !t.stopped
		done := !t.repairing
		t.mu.Unlock()
		if done {
			return
		}
	}
}

// repairAll makes one attempt to repair each damaged file, and returns the number of files that remain damaged. It
// returns zero if the table has stopped.
func (t *Table) repairAll(isNew bool) (remaining int) {
	var files []*file
	t.mu.Lock()
	for f := range t.damaged {
		f.refs++
		files = append(files, f)
	}
	t.mu.Unlock()
	t.driver.PartsDamaged(len(files))

	var refs []snap.PartRef
	var cause string
	for _, f := range files {
		if t.ctx.Err() != nil {
			return 0
		}
		// The error may have been transient, or an operator may have restored the file.
		if err := t.verify(f.hash); err != nil {
			refs, cause = append(refs, snap.PartRef{Size: f.size, Hash: f.hash}), describe(f.hash, err)
		} else {
			t.markIntact(f, nil)
		}
	}
	if len(refs) > 0 {
		if isNew {
			t.log.Warn("parts of the state are damaged or missing on this member; fetching them from other members", "parts", len(refs), "why", cause)
		}
		if err := t.driver.FetchParts(t.ctx, refs); err != nil {
			t.log.Debug("could not repair all parts of the state", "err", err)
		} else {
			t.log.Info("repaired the damaged parts of the state", "parts", len(refs))
		}
	}

	t.mu.Lock()
	for _, f := range files {
		t.releaseLocked(f)
	}
	if !t.stopped {
		remaining = len(t.damaged)
	}
	t.mu.Unlock()
	t.driver.PartsDamaged(remaining)
	return remaining
}

// verify reads a whole stored file from the disk and compares it with its hash.
func (t *Table) verify(hash id.ID) error {
	return t.withImage(hash, func(im logstore.Image) error {
		if cached, ok := im.(logstore.Evicter); ok {
			if err := cached.Evict(); err != nil {
				return err
			}
		}
		h := blake3.New()
		if _, err := io.CopyBuffer(h, io.NewSectionReader(im, 0, im.Size()), make([]byte, copyBufferSize)); err != nil {
			return err
		}
		if id.ID(h.Sum(nil)) != hash {
			return logstore.ErrCorrupt
		}
		return nil
	})
}

// ErrWrongContent reports that the data for a part does not match its hash or size.
var ErrWrongContent = errors.New("the content of a part does not match its hash")

// maxPreallocation limits the memory that a Writer allocates before the data has arrived.
const maxPreallocation = 64 << 20

// Writer stores a file whose hash is known in advance. The caller must call Abort, which has no effect after Commit.
type Writer struct {
	table   *Table
	file    *file
	missing int64 // bytes that were not written yet
	hash    *blake3.Hasher
	image   logstore.ImageWriter // nil if the table has no store
	data    []byte               // the content if the table has no store
}

// Create starts writing the file of a part. A set must have the part until the writer is finished.
func (t *Table) Create(ref snap.PartRef) (w *Writer, err error) {
	t.mu.Lock()
	w = &Writer{table: t, file: t.files[ref.Hash], missing: ref.Size, hash: blake3.New()}
	t.mu.Unlock()
	if t.store == nil {
		w.data = make([]byte, 0, min(ref.Size, maxPreallocation))
	} else if w.image, err = t.createFile(w.file); err != nil {
		return nil, err
	}
	return w, nil
}

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	w.hash.Write(p)
	w.missing -= int64(len(p))
	if w.image != nil {
		return w.image.Write(p)
	}
	w.data = append(w.data, p...)
	return len(p), nil
}

// Commit verifies the content and stores it durably. It fails with ErrWrongContent if the content is wrong.
func (w *Writer) Commit() error {
	if w.missing != 0 || id.ID(w.hash.Sum(nil)) != w.file.hash {
		return ErrWrongContent
	}
	if w.image != nil {
		if err := w.image.Commit(nil); err != nil {
			return err
		}
	}
	w.table.markIntact(w.file, w.data)
	return nil
}

// Abort discards the content unless it was committed.
func (w *Writer) Abort() {
	if w.image != nil {
		w.image.Abort()
	}
}

// Import adds a part to the set, and stores its content from r.
func (s *Set) Import(ref snap.PartRef, r io.Reader) error {
	s.Add(ref)
	w, err := s.table.Create(ref)
	if err != nil {
		return err
	}
	defer w.Abort()
	if _, err := io.Copy(w, r); err != nil {
		return err
	}
	return w.Commit()
}
