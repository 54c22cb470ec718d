package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

var errMarkMissed = errors.New("the member has passed the point of the backup")

// mark asks the applier for a view of the state after exactly one command.
type mark struct {
	group   *Group
	history string // short name of the history; empty selects the current state
	index   core.Index
	done    chan struct{} // closed when the applier has set the result
	ended   chan struct{} // closed when the mark is discarded

	mu        sync.Mutex // guards the following fields; header and err are constant once done is closed
	discarded bool
	reading   bool // see read
	view      transfer.View
	header    *backup.Header
	err       error
}

// placeMark passes a mark to the applier, ahead of all commands that are committed later. It does not block. The caller
// must discard the mark.
func placeMark(g *Group, history string, index core.Index) *mark {
	m := &mark{group: g, history: history, index: index, done: make(chan struct{}), ended: make(chan struct{})}
	place := func() {
		a := &g.applier
		a.marks = append(a.marks, m)
		a.reachMarks(g.progress.machineIndex())
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.mailbox.closed {
		g.applyQueue.add(applyTask{call: &applierCall{do: place, done: make(chan struct{})}})
		g.roles.startApplierLocked()
		g.snapshots.Go(func(running context.Context) { // an idle backup must not keep the state machine of a stopped group open
			if !chans.Wait(running, m.ended) {
				m.discard()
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
		case m.discarded:
			return true
		case m.index > applied:
			return false
		case m.history != "" && (m.index < applied || !a.inHistory(m.history)): // the state is not the one that the mark names
			m.err = errMarkMissed
		default:
			m.view, m.err = a.snapshots.View()
			m.header = a.cfg.BackupHeader(a.Group, applied)
		}
		close(m.done)
		return true
	})
}

// await waits until the applier has reached the mark.
func (m *mark) await(ctx context.Context) capture.Result {
	select {
	case <-m.done:
	case <-m.group.done:
		return resultOf(m.group.Err())
	case <-ctx.Done():
		return resultOf(fmt.Errorf("the member has not caught up with the leader: %w", context.Cause(ctx)))
	}
	if m.err != nil && !errors.Is(m.err, errMarkMissed) {
		return capture.Result{Problem: "the state machine's Snapshot: " + m.err.Error(), Permanent: true}
	}
	return resultOf(m.err)
}

// read calls use with the view of a completed mark. Calls must not overlap.
func (m *mark) read(use func(transfer.View) (any, error)) (any, error) {
	m.mu.Lock()
	view := m.view
	m.reading = view != nil
	m.mu.Unlock()
	if view == nil {
		return nil, ErrClosed
	}
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.reading = false
		m.releaseIfUnusedLocked()
	}()
	return use(view)
}

// discard releases the view after any read in progress, or prevents the applier from taking it. It is idempotent.
func (m *mark) discard() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.discarded {
		m.discarded = true
		close(m.ended)
	}
	m.releaseIfUnusedLocked()
}

func (m *mark) releaseIfUnusedLocked() {
	if !m.discarded || m.reading {
		return
	}
	if m.view != nil && m.err == nil {
		m.group.ReleaseView(m.view)
	}
	m.view = nil
}

// machineIndex returns the index of the last command that the state machine has applied.
func (p *progress) machineIndex() core.Index {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.machine
}
