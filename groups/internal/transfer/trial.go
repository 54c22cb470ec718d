package transfer

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/mosaik-go/mosaik/groups/internal/parts"
)

const (
	// maxTrialSize is the size in bytes of the largest snapshot that is restored as a trial, without its parts.
	maxTrialSize = 16 << 20
	// trialMemoryFactor estimates the memory of a restored state, as a multiple of the size of its snapshot.
	trialMemoryFactor = 8
	// trialBufferSize spares a view with small writes a goroutine switch for each of them.
	trialBufferSize = 32 << 10
)

// TrialRestorer is a [Snapshotter] that can test whether a snapshot can be restored.
type TrialRestorer interface {
	// TryRestore reads a state into a new state machine, and discards that. It runs concurrently with the current state
	// machine. set is as for [Snapshotter.Prepare], but the caller releases it.
	TryRestore(r io.Reader, set *parts.Set) error
}

// tryRestore returns an error if the state machine cannot restore a view that has the given size in bytes.
//
// It tests the first snapshot of a run. That state may still be empty, which any Restore can read, so it also tests a snapshot
// that is more than twice as large as the last one that has passed. All successful trials together thus read less than twice
// maxTrialSize.
func (s *Snapshots) tryRestore(ctx context.Context, view View, size int64) error {
	machine, ok := s.machine.(TrialRestorer)
	if !ok || size > maxTrialSize || size < s.minTrialSize.Load() {
		return nil
	}
	// The log may have to be compacted to free memory, so the snapshot does not wait for room.
	budget, need := s.limits.budget, trialMemoryFactor*size
	defer budget.AddUnread(-need)
	if !budget.Fits(budget.AddUnread(need)) {
		return nil
	}
	set := PartsOf(view).Scratch()
	defer set.Release()
	s.driver.TryingRestore(true)
	defer s.driver.TryingRestore(false)
	err := s.pipeView(ctx, view, func(r io.Reader) error { return machine.TryRestore(r, set) })
	if err != nil {
		return fmt.Errorf("the log is kept, because the state machine's Restore cannot read its own snapshot: %w", err)
	}
	s.minTrialSize.Store(2*size + 1)
	return nil
}

// errTrialEnded interrupts the WriteTo of a view whose reader has returned.
var errTrialEnded = errors.New("groups: Restore has returned")

// pipeView calls read, which is application code, with the bytes of a view.
func (s *Snapshots) pipeView(ctx context.Context, view View, read func(io.Reader) error) error {
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		out := bufio.NewWriterSize(w, trialBufferSize)
		err := WriteView(ctx, s.driver.Guard, view, out)
		if err == nil {
			err = out.Flush()
		}
		w.CloseWithError(err)
	}()
	var err error
	in := &checkedReader{src: r}
	panicked := s.driver.Guard(func() { err = read(in) })
	r.CloseWithError(errTrialEnded)
	<-written
	return cmp.Or(panicked, err, in.err)
}
