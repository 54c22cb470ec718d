package parts

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// Reader reads one part, and retains it until Close.
type Reader struct {
	set    *Set
	key    uint64
	part   *part
	closed bool // guarded by Table.mu
}

// Open returns a reader of the part with a key, or ErrNoPart. It does no I/O.
func (s *Set) Open(key uint64) (*Reader, error) {
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	p := s.parts[key]
	if p == nil {
		return nil, ErrNoPart
	}
	p.refs++
	return &Reader{set: s, key: key, part: p}, nil
}

// Size returns the size of the part in bytes.
func (r *Reader) Size() int64 { return r.part.size }

// Close releases the part. It is idempotent.
func (r *Reader) Close() {
	t := r.set.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if !r.closed {
		r.closed = true
		t.releasePartLocked(r.part)
		t.notifyLocked()
	}
}

// ReadAt implements io.ReaderAt. It fails with ErrDamaged or ErrClosed.
func (r *Reader) ReadAt(p []byte, off int64) (n int, err error) {
	if off < 0 {
		return 0, fmt.Errorf("groups: negative offset %d in a part", off)
	}
	t := r.set.table
	t.mu.Lock()
	closed, data, f := r.closed || t.stopped, r.part.data, r.part.file
	if !closed && f != nil {
		f.refs++ // Close may be called during the read
	}
	t.mu.Unlock()
	if closed {
		return 0, ErrClosed
	}
	off = min(off, r.part.size)
	n = int(min(int64(len(p)), r.part.size-off))
	if f == nil {
		copy(p, data[off:])
	} else if err := t.readAndRelease(f, p[:n], off); err != nil {
		return 0, err
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// Wait blocks while the part is damaged. It fails with ErrNoPart if the set no longer has the part, because the other
// members then delete it too.
func (r *Reader) Wait(ctx context.Context) error {
	t := r.set.table
	t.mu.Lock()
	defer t.mu.Unlock()
	intact := func() bool { return r.part.file == nil || r.part.file.intact }
	err := t.awaitLocked(ctx, func() bool { return r.closed || intact() || r.set.parts[r.key] != r.part })
	switch {
	case err != nil:
		return err
	case r.closed:
		return ErrClosed
	case !intact():
		return ErrNoPart
	}
	return nil
}

// ReadFile fills p from the file with a hash, for another member. It fails with ErrNoPart if there is no such file or
// the range exceeds it, and with ErrDamaged if the file is damaged.
func (t *Table) ReadFile(hash id.ID, p []byte, off int64) error {
	t.mu.Lock()
	f := t.files[hash]
	_, damaged := t.damaged[f]
	found := f != nil && (f.intact || damaged) && f.refs > 0 && off <= f.size-int64(len(p)) && !t.stopped
	if found {
		f.refs++
	}
	t.mu.Unlock()
	if !found {
		return ErrNoPart
	}
	return t.readAndRelease(f, p, off)
}

// readAndRelease fills p from a file and releases the caller's reference to it. It also tries a damaged file, because
// the damage may be outside the range. If the read fails, it starts a repair.
func (t *Table) readAndRelease(f *file, p []byte, off int64) (err error) {
	t.mu.Lock()
	data, version := f.data, f.version
	t.mu.Unlock()
	if t.store == nil {
		copy(p, data[off:])
	} else {
		err = t.withImage(f.hash, func(im logstore.Image) error {
			if n, err := im.ReadAt(p, off); n < len(p) {
				return err
			}
			return nil
		})
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.releaseLocked(f)
	switch {
	case err == nil:
		return nil
	case t.stopped:
		return ErrClosed
	case f.version == version: // otherwise the file was repaired during the read
		t.markDamagedLocked(f)
	}
	return fmt.Errorf("%w: %s", ErrDamaged, describe(f.hash, err))
}

// describe explains why a file cannot be read. It omits the text of logstore.ErrCorrupt, which advises to discard the
// whole store.
func describe(hash id.ID, err error) string {
	switch {
	case errors.Is(err, logstore.ErrCorrupt):
		return "the file of part " + hash.Short() + " is corrupt"
	case errors.Is(err, logstore.ErrNoImage):
		return "the file of part " + hash.Short() + " does not exist"
	}
	return err.Error()
}

// withImage opens a stored file for the duration of use. Opening a file for each read costs little compared with
// verifying a block, and no file descriptor stays open.
func (t *Table) withImage(hash id.ID, use func(logstore.Image) error) error {
	t.openFiles <- struct{}{}
	defer func() { <-t.openFiles }()
	im, err := t.store.Open(hash)
	if err != nil {
		return err
	}
	defer im.Close()
	return use(im)
}

// ErrNoCopy reports that the store of a stopped node has no intact copy of a part.
var ErrNoCopy = errors.New("use the store of another member, or save the rest with --skip-damaged")

// CopyStored writes a part from the store of a stopped node to w.
func CopyStored(w io.Writer, store logstore.Parts, hash id.ID) error {
	err := CopyFile(w, store.Open, hash)
	if errors.Is(err, logstore.ErrCorrupt) || errors.Is(err, logstore.ErrNoImage) {
		return fmt.Errorf("%s; %w", describe(hash, err), ErrNoCopy)
	}
	return err
}

// CopyFile writes the file that open returns for a name to w.
func CopyFile(w io.Writer, open func(id.ID) (logstore.Image, error), name id.ID) error {
	im, err := open(name)
	if err != nil {
		return err
	}
	defer im.Close()
	_, err = io.CopyBuffer(w, io.NewSectionReader(im, 0, im.Size()), make([]byte, copyBufferSize))
	return err
}

// copyBufferSize is the size in bytes of the reads that copy a whole part.
const copyBufferSize = 256 << 10

// Copy writes the part with a key to w. If the part is damaged, it waits at most repairTimeout for each repair.
func (s *Set) Copy(ctx context.Context, w io.Writer, key uint64) error {
	r, err := s.Open(key)
	if err != nil {
		return err
	}
	defer r.Close()
	buf := make([]byte, min(r.Size(), copyBufferSize))
	for off := int64(0); off < r.Size(); {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		chunk := buf[:min(int64(len(buf)), r.Size()-off)]
		_, err := r.ReadAt(chunk, off)
		if errors.Is(err, ErrDamaged) {
			wait, cancel := context.WithTimeoutCause(ctx, repairTimeout, err)
			err = r.Wait(wait)
			cancel()
			if err == nil {
				_, err = r.ReadAt(chunk, off)
			}
		}
		if err != nil {
			return err
		}
		if _, err := w.Write(chunk); err != nil {
			return err
		}
		off += int64(len(chunk))
	}
	return nil
}
