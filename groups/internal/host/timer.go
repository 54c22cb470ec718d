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
func (a *wakeTimer) set(at time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.deadline = at; !a.running {
		a.startLocked()
	}
}

// startLocked starts the timer if there is a deadline.
func (a *wakeTimer) startLocked() {
	a.running = a.deadline != 0 && !a.stopped
	switch wait := a.deadline - a.now(); {
	case !a.running:
	case a.timer == nil:
		a.timer = time.AfterFunc(wait, a.fire)
	default:
		a.timer.Reset(wait)
	}
}

// fire calls wake if the deadline has passed, and restarts the timer otherwise.
func (a *wakeTimer) fire() {
	a.mu.Lock()
	due := a.deadline != 0 && a.deadline <= a.now() && !a.stopped
	if due {
		a.deadline = 0
	}
	a.startLocked()
	a.mu.Unlock()
	if due {
		a.wake()
	}
}

// stop cancels all future wakeups.
func (a *wakeTimer) stop() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped = true; a.timer != nil {
		a.timer.Stop()
	}
}
