package service

import "sync"

// TaskGroup tracks the goroutines that a component waits for when it closes. It is a [sync.WaitGroup] that can be
// closed: call Close before Wait, and TryGo cannot race with Wait. The methods Go and Add ignore Close, so use them only
// where the call cannot race with Wait, for example in a goroutine of the group.
//
// The zero value is an open group. All methods are safe for concurrent use.
type TaskGroup struct {
	sync.WaitGroup

	mu     sync.Mutex // guards closed
	closed bool
}

// TryGo runs fn in a new goroutine of the group. If the group is closed, it returns false and does not run fn.
func (g *TaskGroup) TryGo(fn func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.Go(fn)
	}
	return !g.closed
}

// Close makes all later calls of TryGo fail. It does not wait for running goroutines. It reports whether the group was
// open.
func (g *TaskGroup) Close() (wasOpen bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	wasOpen = !g.closed
	g.closed = true
	return wasOpen
}
