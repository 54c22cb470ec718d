package groups

import (
	"context"

	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
)

// ReleaseState implements transfer.Releaser. An empty state machine, which no query sees, replaces the current one.
func (a *adapter[C, Q, R]) ReleaseState() {
	a.ReleasePreReset()
	if a.released != nil {
		return
	}
	empty := a.prepare(a.newMachine(), newPartSet(a.table))
	a.mu.lock()
	defer a.mu.unlock()
	index := a.index
	a.blockQueries()
	a.replace(empty)
	a.index = index
}

// blockQueries makes queries wait until another state machine is installed. The caller must hold mu.
func (a *adapter[C, Q, R]) blockQueries() {
	if a.released == nil {
		a.released = make(chan struct{})
	}
}

// ReleasePreReset implements transfer.Releaser.
func (a *adapter[C, Q, R]) ReleasePreReset() {
	f := a.preReset.Load()
	if f == nil || f.machine == nil {
		return
	}
	a.mu.lock()
	defer a.mu.unlock()
	replaced := a.preReset.CompareAndSwap(f, &preResetState[C, Q, R]{index: f.index, published: f.published})
	if replaced {
		f.discard()
	}
}

// endRelease wakes the queries that wait for a released state. The caller must hold mu.
func (a *adapter[C, Q, R]) endRelease() {
	if a.released != nil {
		close(a.released)
		a.released = nil
	}
}

// rlockState acquires the read lock once the state that a query needs is in memory. It fails like machineLock.rlock.
func (a *adapter[C, Q, R]) rlockState(ctx context.Context, stopped <-chan struct{}, c Consistency) error {
	for {
		if err := a.mu.rlock(ctx, stopped); err != nil {
			return err
		}
		replaced := a.released
		if f := a.preReset.Load(); f != nil && f.machine == nil && c == Weak {
			replaced = f.published
		}
		if replaced == nil {
			return nil
		}
		a.mu.runlock()
		if ctx.Value(grouphealth.SkipReleased{}) != nil {
			return grouphealth.ErrReleased
		}
		select {
		case <-replaced:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-stopped:
			return host.ErrClosed
		}
	}
}
