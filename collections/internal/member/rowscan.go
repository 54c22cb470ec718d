package member

import (
	"context"
	"iter"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

const (
	// scanPageBytes is the size of the rows that a scan reads ahead.
	scanPageBytes = 32 << 10
	// While the memory is full, a scan is interrupted if it may keep more than maxObsoleteBytes of replaced rows in memory. It
	// checks that every scanCheckInterval.
	maxObsoleteBytes  = 1 << 20
	scanCheckInterval = 500 * time.Millisecond
)

// rowScans holds the scans of a collection that must end when their state machine is replaced. A slow watcher would otherwise
// keep the old state in memory beside the new one. It is safe for concurrent use.
type rowScans struct {
	mu  sync.Mutex // guards all
	all map[*rowScan]*stateMachine
}

// rowScan delivers the rows of one version to a watcher.
type rowScan struct {
	rows iter.Seq[replica.Change] // must be called exactly once
	// interrupted is set after rows has returned, if it has not delivered all rows.
	interrupted bool
	cancel      context.CancelFunc
}

// scan starts a scan of the matching rows. It must be called from a query.
func (m *stateMachine) scan(filter replica.KeyFilter) *rowScan {
	rows, scans := m.freeze().MatchingRows(filter), &m.instance.scans
	if m.instance.Node.Memory == nil {
		return &rowScan{rows: rows}
	}
	ctx, cancel := context.WithCancel(context.Background())
	s, pages := &rowScan{cancel: cancel}, make(chan []replica.Change)
	scans.add(s, m)
	start := m.obsolete.Load()
	tooCostly := func() bool { return m.instance.Node.Memory.Full() && m.obsolete.Load()-start > maxObsoleteBytes }
	go func() { // only this goroutine refers to the state
		defer close(pages)
		defer scans.remove(s)
		s.interrupted = !sendPages(ctx, rows, pages, tooCostly)
	}()
	s.rows = func(yield func(replica.Change) bool) {
		defer func() {
			cancel()
			for range pages { // waits for the goroutine
			}
		}()
		for page := range pages {
			for _, row := range page {
				if !yield(row) {
					return
				}
			}
		}
	}
	return s
}

// sendPages sends all rows. It returns false if ctx is done or tooCostly returns true first.
func sendPages(ctx context.Context, rows iter.Seq[replica.Change], pages chan<- []replica.Change, tooCostly func() bool) bool {
	checks := time.NewTicker(scanCheckInterval)
	defer checks.Stop()
	var page []replica.Change
	size := 0
	flush := func() bool {
		for {
			select {
			case <-checks.C:
				if tooCostly() {
					return false
				}
			case pages <- page:
				page, size = make([]replica.Change, 0, len(page)), 0
				return true
			case <-ctx.Done():
				return false
			}
		}
	}
	for row := range rows {
		page, size = append(page, row), size+row.Size()
		more := size < scanPageBytes || flush()
		if !more {
			return false
		}
	}
	return flush()
}

func (ss *rowScans) add(s *rowScan, m *stateMachine) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.all == nil {
		ss.all = make(map[*rowScan]*stateMachine)
	}
	ss.all[s] = m
}

func (ss *rowScans) remove(s *rowScan) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	delete(ss.all, s)
}

// interruptOthers stops the scans of all state machines except current.
func (ss *rowScans) interruptOthers(current *stateMachine) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for s, m := range ss.all {
		if m != current {
			s.cancel()
		}
	}
}
