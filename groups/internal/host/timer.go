package host

import (
	"sync"
	"time"
)

// wakeTimer calls a function at a deadline, such as [core.Output].FlushAt. The engine sets a deadline for each strong
// read and almost always clears it soon afterward. Resetting a timer that often is expensive, so a running timer is
// left alone and checks the latest deadline when it fires. A deadline that is postponed is therefore exact, but an earlier
// deadline waits for the running timer.
type wakeTimer struct {
	now  func() time.Duration // monotonic clock
	wake func()               // called on the timer's goroutine

	mu       sync.Mutex    // guards all following fields
	deadline time.Duration // time of the next wakeup; zero if there is none
	timer    *time.Timer   // nil until the first deadline is set
	running  bool          // whether timer is running
	stopped  bool          // set by stop
}

// set replaces the deadline. Zero clears it.
func (t *wakeTimer) set(at time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.deadline = at
	if !t.running {
		t.startLocked()
	}
}

// startLocked starts the timer if there is a deadline.
func (t *wakeTimer) startLocked() {
	t.running = t.deadline != 0 && !t.stopped
	switch wait := t.deadline - t.now(); {
	case !t.running:
	case t.timer == nil:
		t.timer = time.AfterFunc(wait, t.fire)
	default:
		t.timer.Reset(wait)
	}
}

// fire calls wake if the deadline has passed, and restarts the timer otherwise.
func (t *wakeTimer) fire() {
	t.mu.Lock()
	due := t.deadline != 0 && t.deadline <= t.now() && !t.stopped
	if due {
		t.deadline = 0
	}
	t.startLocked()
	t.mu.Unlock()
	if due {
		t.wake()
	}
}

// stop cancels all future wakeups.
func (t *wakeTimer) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	if t.timer != nil {
		t.timer.Stop()
	}
}
