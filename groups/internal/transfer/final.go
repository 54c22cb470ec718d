package transfer

import (
	"errors"
	"io"
	"sync"
)

// ErrStateGone reports that the final state of a history was released.
var ErrStateGone = errors.New("groups: the state of the losing history is no longer available")

// FinalState is the last state of a history that was merged into another history. It is safe for concurrent use.
type FinalState struct {
	of    *Snapshots
	taken chan struct{} // closed after Capture or Drop

	mu      sync.Mutex // guards all following fields
	view    View
	err     error // reason why view is unavailable
	settled bool  // whether ready is closed
	readers int
}

// Final returns a FinalState for the current history. The caller must call Capture or Drop.
func (s *Snapshots) Final() *FinalState { return &FinalState{of: s, taken: make(chan struct{})} }

// Capture takes a view of the state machine. The applier calls it after the last entry of the history.
func (f *FinalState) Take() {
	view, err := f.of.view()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.settled { // already dropped
		if view != nil {
			f.of.release(view)
		}
		return
	}
	f.view, f.err = view, err
	f.settleLocked()
}

func (f *FinalState) settleLocked() {
	if !f.settled {
		f.settled = true
		close(f.taken)
	}
}

// Drop releases the state. Later calls of WriteTo fail with ErrStateGone.
func (f *FinalState) Drop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = ErrStateGone
	}
	f.settleLocked()
	f.releaseLocked()
}

func (f *FinalState) releaseLocked() {
	if f.err != nil && f.view != nil && f.readers == 0 {
		f.of.release(f.view)
		f.view = nil
	}
}

// WriteTo writes the state in the state machine's format. It blocks until Capture or Drop is called.
func (f *FinalState) WriteTo(w io.Writer) (n int64, err error) {
	<-f.taken
	f.mu.Lock()
	if err := f.err; err != nil {
		f.mu.Unlock()
		return 0, err
	}
	f.readers++
	view := f.view
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		f.readers--
		f.releaseLocked()
		f.mu.Unlock()
	}()
	if p := f.of.driver.Contain(func() { n, err = view.WriteTo(w) }); p != nil {
		err = p
	}
	return n, err
}
