package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

var (
	errMarkMissed    = errors.New("the member has passed the point of the backup")
	errMarkDiscarded = errors.New("the backup has released the state")
	errClosedEarly   = errors.New("the group was closed before the backup had copied it")
)

// mark asks the applier for a view of the state after exactly one command, and holds that state for a backup.
type mark struct {
	group        *Group
	history      string // short name of the history
	index        core.Index
	done         chan struct{} // closed when the applier has set the result
	ended        chan struct{} // closed when the mark is discarded
	groupStopped chan struct{} // closed when the group has stopped, and either detached or lost is final

	mu       sync.Mutex  // guards the following fields; header, parts and err are constant once done is closed
	view     *sharedView // the state without its parts; nil before done is closed, and once lost is set
	spilled  bool        // view is a file
	parts    *parts.Set  // nil if the state has no parts
	detached *parts.Detached
	lost     error // why the state can no longer be read
	header   *backup.Header
	err      error
}

// placeMark passes a mark to the applier, ahead of all commands that are committed later. It does not block. The caller
// must discard the mark.
func placeMark(g *Group, history string, index core.Index) *mark {
	m := &mark{group: g, history: history, index: index, done: make(chan struct{}), ended: make(chan struct{}), groupStopped: make(chan struct{})}
	place := func() {
		a := &g.applier
		a.marks = append(a.marks, m)
		a.reachMarks(g.Progress.machineIndex())
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.mailbox.closed {
		g.applyQueue.add(applyTask{call: &applierCall{do: place, done: make(chan struct{})}})
		g.roles.startApplierLocked()
		g.snapshots.Go(func(running context.Context) { // Close waits for this, so the store still has the group's parts
			if !chans.Wait(running, m.ended) {
				m.outliveGroup()
			}
		})
	}
	return m
}

// marked reports whether a mark directly precedes the command with the given index.
func (a *applier) marked(next core.Index) bool {
	return slices.ContainsFunc(a.marks, func(m *mark) bool { return m.index+1 == next })
}

// inHistory reports whether the state machine belongs to the history with a name.
func (a *applier) inHistory(name string) bool {
	return a.history != nil && HistoryName(a.history.HistoryID) == name
}

// reachMarks completes the marks up to the index of the last applied command.
func (a *applier) reachMarks(applied core.Index) {
	if len(a.marks) == 0 {
		return
	}
	a.marks = slices.DeleteFunc(a.marks, func(m *mark) bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		switch {
		case m.lost != nil:
			return true
		case m.index > applied:
			return false
		case m.index < applied || !a.inHistory(m.history): // the state is not the one that the mark names
			m.err = errMarkMissed
		default:
			m.takeViewLocked()
			m.header = a.cfg.BackupHeader(a.Group, applied)
		}
		close(m.done)
		return true
	})
}

// takeViewLocked takes the view, and separates it from its parts, which need not move to the disk. The applier calls it.
func (m *mark) takeViewLocked() {
	var view transfer.View
	if view, m.err = m.group.snapshots.View(); m.err != nil {
		return
	}
	view = m.group.InSavedForm(view)
	if whole, ok := view.(*transfer.PartView); ok {
		view, m.parts = whole.View, whole.Parts
	}
	m.view = newSharedView(view)
}

// await waits until the applier has reached the mark.
func (m *mark) await(ctx context.Context) capture.Result {
	select {
	case <-m.done:
	case <-m.group.done:
		if !chans.Ready(m.done) {
			return resultOf(m.group.Err())
		}
	case <-ctx.Done():
		return resultOf(fmt.Errorf("the member has not caught up with the leader: %w", context.Cause(ctx)))
	}
	if m.err != nil && !errors.Is(m.err, errMarkMissed) {
		return capture.Result{Problem: "the state machine's Snapshot: " + m.err.Error(), Permanent: true}
	}
	return resultOf(m.err)
}

// retainsMemory reports whether the view may hold values that the group no longer needs.
func (m *mark) retainsMemory() bool {
	m.mu.Lock()
	inMemory := m.view != nil && !m.spilled
	m.mu.Unlock()
	return inMemory && (m.group.stopped.Load() || m.group.Progress.machineIndex() != m.header.Index)
}

// replaceView replaces the view with a file that has the same content. It returns false if the state is no longer needed.
func (m *mark) replaceView(file transfer.View) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lost != nil {
		return false
	}
	m.retireViewLocked(errViewReplaced)
	m.view, m.spilled = newSharedView(file), true
	return true
}

// outliveGroup keeps the state of a group that is stopping readable, or else gives it up. It does not wait for the backup.
func (m *mark) outliveGroup() {
	defer close(m.groupStopped)
	if m.loseIfPending() {
		return
	}
	var detached *parts.Detached
	var err error
	switch g := m.group; {
	case g.svc.isClosing():
		err = errClosedEarly
	case !g.cfg.PlainViews: // the application may free what the view refers to as soon as Close returns
		err = errClosedEarly
	case m.parts != nil:
		if detached, err = m.parts.Detach(g.store.keepParts); err != nil {
			err = fmt.Errorf("%w: %w", errClosedEarly, err)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.detached = detached
	if err = cmp.Or(m.lost, err); err != nil {
		m.loseLocked(err)
	}
}

// loseIfPending gives up a mark that the applier has not completed, and reports whether it has done so. The lock keeps the
// applier from completing the mark in between, which would make the backup fail later instead of repeating its attempt.
func (m *mark) loseIfPending() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	pending := !chans.Ready(m.done)
	if pending {
		m.loseLocked(errClosedEarly)
	}
	return pending
}

// loseLocked releases the view and the detached parts, or prevents the applier from taking the view.
func (m *mark) loseLocked(cause error) {
	m.lost = cause
	m.retireViewLocked(cause)
	if m.detached != nil {
		m.group.store.closeScratch(m.detached)
		m.detached = nil
	}
}

// discard releases the state. It must be called once, and not during a read of the parts.
func (m *mark) discard() {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.ended)
	m.loseLocked(errMarkDiscarded)
	m.parts.Release()
}
