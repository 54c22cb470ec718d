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
	snapshots *Snapshots
	ready     chan struct{} // closed after Capture or Drop

	mu      sync.Mutex // guards all following fields
	view    View
	err     error // reason why view is unavailable
	isReady bool  // whether ready is closed
	readers int
}

// Final returns a FinalState for the current history. The caller must call Capture or Drop.
func (s *Snapshots) Final() *FinalState { return &FinalState{snapshots: s, ready: make(chan struct{})} }

// Capture takes a view of the state machine. The applier calls it after the last entry of the history.
func (f *FinalState) Capture() {
	view, err := f.snapshots.View()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isReady { // already dropped
		if view != nil {
			f.snapshots.releaseLater(view)
		}
		return
	}
	f.view, f.err = view, err
	f.markReadyLocked()
}

func (f *FinalState) markReadyLocked() {
	if !f.isReady {
		f.isReady = true
		close(f.ready)
	}
}

// Drop releases the state in the background. Later calls of WriteTo fail with ErrStateGone.
func (f *FinalState) Drop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = ErrStateGone
	}
	f.markReadyLocked()
	f.releaseLocked()
}

func (f *FinalState) releaseLocked() {
	if f.err != nil && f.view != nil && f.readers == 0 {
		f.snapshots.releaseLater(f.view)
		f.view = nil
	}
}

// WriteTo writes the state in the state machine's format. It blocks until Capture or Drop is called.
func (f *FinalState) WriteTo(w io.Writer) (n int64, err error) {
	err = f.Use(func(v View) (err error) {
		n, err = v.WriteTo(w)
		return err
	})
	return n, err
}

// Use calls use with the view of the state, which stays valid during the call. It blocks like WriteTo.
func (f *FinalState) Use(use func(View) error) (err error) {
	<-f.ready
	f.mu.Lock()
	if err := f.err; err != nil {
		f.mu.Unlock()
		return err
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
	if p := f.snapshots.driver.Guard(func() { err = use(view) }); p != nil {
		err = p
	}
	return err
}
