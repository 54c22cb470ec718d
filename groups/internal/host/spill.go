package host

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// A view keeps the values that its group replaces or deletes, so a slow backup can double the memory of a state. When the memory
// gets short, a session therefore spills its views: it writes each to a temporary file in the group's store, and releases it.

const (
	spillCheckInterval = 100 * time.Millisecond
	spillRetryInterval = 5 * time.Second // after a failure, such as a lack of space
)

// spiller spills the marks of one session. Only the goroutine of run uses it.
type spiller struct {
	svc       *Service
	marks     []*spillCandidate
	retaining bool // the session counts toward node.RetainingBackups
}

type spillCandidate struct {
	*mark
	size    int64     // of the state without its parts, in bytes; zero until it is measured
	retryAt time.Time // zero until an attempt has failed
}

// run spills the completed marks whenever the memory is short, until ctx is done.
func (s *spiller) run(ctx context.Context) {
	defer s.setRetaining(false)
	for backoff.Sleep(ctx, spillCheckInterval) {
		// A mark refers to its group, which would keep the buffers of a closed group in memory.
		s.marks = slices.DeleteFunc(s.marks, func(c *spillCandidate) bool { return chans.Ready(c.ended) })
		var retaining []*spillCandidate
		if s.svc.node.Memory.Short() {
			retaining = slices.DeleteFunc(slices.Clone(s.marks), func(c *spillCandidate) bool { return !c.retainsMemory() })
		}
		s.setRetaining(len(retaining) > 0)
		s.spillAll(ctx, retaining)
	}
}

func (s *spiller) setRetaining(retaining bool) {
	s.svc.node.RetainingBackups.Add(oneIf(retaining) - oneIf(s.retaining))
	s.retaining = retaining
}

// spillAll spills the largest states first, because they can retain the most memory.
func (s *spiller) spillAll(ctx context.Context, all []*spillCandidate) {
	all = slices.DeleteFunc(all, func(c *spillCandidate) bool {
		_, hasDisk := c.group.cfg.Storage.(logstore.Scratcher)
		return !hasDisk || time.Now().Before(c.retryAt) || !c.attempt(ctx, c.measure)
	})
	slices.SortFunc(all, func(a, b *spillCandidate) int { return cmp.Compare(b.size, a.size) })
	for _, c := range all {
		if s.svc.node.Memory.Short() {
			c.attempt(ctx, c.spill)
		}
	}
}

// attempt runs a step and reports whether it has succeeded. It logs the first failure, unless the backup no longer needs the state.
func (c *spillCandidate) attempt(ctx context.Context, step func(context.Context) error) bool {
	err := step(ctx)
	if err == nil {
		return true
	}
	if c.retryAt.IsZero() && ctx.Err() == nil && c.retainsMemory() {
		c.group.log.Warn("the memory is short, but the state that a running backup needs cannot be moved to the disk", "size", c.size, "err", err)
	}
	c.retryAt = time.Now().Add(spillRetryInterval)
	return false
}

// measure sets size, so that no attempt fills the disk with a file that cannot fit.
func (c *spillCandidate) measure(ctx context.Context) error {
	if c.size > 0 {
		return nil
	}
	size, err := c.writeTo(ctx, io.Discard)
	if err == nil {
		c.size = size
	}
	return err
}

// spill replaces the view with a file.
func (c *spillCandidate) spill(ctx context.Context) error {
	scratch, err := c.group.store.newScratch()
	if err != nil {
		return err
	}
	file := &spilledView{group: c.group, scratch: scratch}
	if err := c.writeFile(ctx, scratch); err != nil || !c.replaceView(file) {
		file.Release()
		return err
	}
	c.group.log.Info("the memory is short; moved the state that a running backup needs to the disk", "size", c.size)
	return nil
}

func (c *spillCandidate) writeFile(ctx context.Context, scratch logstore.Scratch) error {
	w, err := scratch.Create(spilledName, c.size)
	if err != nil {
		return err
	}
	defer w.Abort()
	if _, err := c.writeTo(ctx, w); err != nil {
		return err
	}
	return w.Commit(nil)
}

// writeTo writes the view to a writer that does not block for long, and returns its size.
func (c *spillCandidate) writeTo(ctx context.Context, w io.Writer) (int64, error) {
	// Writes wait only for the first attempt, because attempts that keep failing would delay them until the backup ends.
	if c.retryAt.IsZero() {
		w = spillProgress{w, c.group.svc}
	}
	out := &countingWriter{to: w}
	err := c.writeView(ctx, out, func(error) {})
	return out.bytes, cmp.Or(err, out.err)
}

// countingWriter counts bytes. It keeps the first error, because a view that ignores it would leave an incomplete file.
type countingWriter struct {
	to    io.Writer
	bytes int64
	err   error
}

func (w *countingWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.bytes += int64(n)
	w.err = cmp.Or(w.err, err)
	return n, err
}

// spillProgress records the time of each write in Service.spilledAt.
type spillProgress struct {
	to  io.Writer
	svc *Service
}

func (w spillProgress) Write(p []byte) (int, error) {
	w.svc.spilledAt.Store(int64(w.svc.now()))
	return w.to.Write(p)
}

// graceStart returns the time from which a write counts its wait for a memory that is full since the given time. A spill that
// advances is about to free memory, so it restarts the wait.
func (s *Service) graceStart(fullSince time.Time) time.Time {
	at := time.Duration(s.spilledAt.Load())
	if spilled := time.Now().Add(at - s.now()); at != 0 && spilled.After(fullSince) {
		return spilled
	}
	return fullSince
}

// spilledName is the name of the only file in the scratch of a spilledView.
var spilledName id.ID

// spilledView is a view in a temporary file.
type spilledView struct {
	group   *Group
	scratch logstore.Scratch
}

func (v *spilledView) WriteTo(w io.Writer) (int64, error) {
	out := &countingWriter{to: w}
	err := parts.CopyFile(out, v.scratch.Open, spilledName)
	if errors.Is(err, logstore.ErrCorrupt) { // its text advises to discard the whole store
		err = errors.New("the temporary file of the state is corrupt; check the disk, and repeat the backup")
	}
	return out.bytes, err
}

func (v *spilledView) Release() { v.group.store.closeScratch(v.scratch) }
