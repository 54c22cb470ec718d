package host

import (
	"sync"
	"time"
)

// wakeTimer calls a function at a deadline, such as [core.Output].FlushAt. The engine sets a deadline for each strong
// read and almost always clears it soon afterward. Resetting a timer that often is expensive, so a running timer is
// left alone and checks the latest deadline when it fires.
type alarm struct {
	now  func() time.Duration
	wake func() // called on the timer's goroutine

	mu    sync.Mutex    // guards all following fields
	at    time.Duration // time of the next wakeup; zero if there is none
	timer *time.Timer   // nil until the first deadline is set
	runs  bool          // whether timer is running
	over  bool
}

// set replaces the deadline. Zero clears it.
func (a *alarm) set(at time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.at = at; !a.runs {
		a.startLocked()
	}
}

// startLocked starts the timer if there is a deadline.
func (a *alarm) startLocked() {
	a.runs = a.at != 0 && !a.over
	switch wait := a.at - a.now(); {
	case !a.runs:
	case a.timer == nil:
		a.timer = time.AfterFunc(wait, a.ring)
	default:
		a.timer.Reset(wait)
	}
}

// fire calls wake if the deadline has passed, and restarts the timer otherwise.
func (a *alarm) ring() {
	a.mu.Lock()
	due := a.at != 0 && a.at <= a.now() && !a.over
	if due {
		a.at = 0
	}
	a.startLocked()
	a.mu.Unlock()
	if due {
		a.wake()
	}
}

// stop cancels all future wakeups.
func (a *alarm) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.over = true; a.timer != nil {
		a.timer.Stop()
	}
}
