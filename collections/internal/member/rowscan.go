package member

import (
	"context"
	"iter"
	"sync"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// scanPageBytes is the size of the rows that a scan reads ahead.
const scanPageBytes = 32 << 10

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
	go func() { // only this goroutine refers to the state
		defer close(pages)
		defer scans.remove(s)
		s.interrupted = !sendPages(ctx, rows, pages)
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

// sendPages sends all rows. It returns false if ctx is done first.
func sendPages(ctx context.Context, rows iter.Seq[replica.Change], pages chan<- []replica.Change) bool {
	var page []replica.Change
	size := 0
	flush := func() bool {
		select {
		case pages <- page:
			page, size = make([]replica.Change, 0, len(page)), 0
			return true
		case <-ctx.Done():
			return false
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

// interruptOthers ends the scans of all state machines except current.
func (ss *rowScans) interruptOthers(current *stateMachine) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for s, m := range ss.all {
		if m != current {
			s.cancel()
		}
	}
}
