// Package chans provides the common select statements on channels that signal events.
package chans

import (
	"context"
	"time"
)

// Signal wakes the receiver of c, which must have capacity 1. It does not block, and signals that arrive before the
// receiver wakes are coalesced.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Ready receives from c without blocking. It reports whether c is closed or had a signal.
func Ready(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Wait waits to receive from c. It returns false if ctx is done first. If both are ready, either result is possible.
func Wait[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// WaitFor waits to receive from c. It returns false if the timeout expires first.
func WaitFor(timeout time.Duration, c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-time.After(timeout):
		return false
	}
}

// Go calls do in a new goroutine, and returns a channel that is closed when do has returned. It lets a caller limit its wait
// for a call that cannot be interrupted, such as a write to a hung disk.
func Go(do func()) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		do()
	}()
	return done
}

// WaitGrace waits to receive from c. It returns false if ctx is done and the grace period then expires first.
func WaitGrace(ctx context.Context, grace time.Duration, c <-chan struct{}) bool {
	return Wait(ctx, c) || WaitFor(grace, c)
}
