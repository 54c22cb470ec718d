package engine

import (
	"context"
	"sync"
	"time"
)

// lazyContext is a cancelable context with an optional deadline. It creates its timer and channel only when Done is
// called, which most calls never do.
type lazy struct {
	context.Context           // the parent; immutable
	until           time.Time // zero means no deadline; immutable

	mu    sync.Mutex // guards all following fields
	ended bool
	real  context.Context // created by the first call of Done
	stop  context.CancelFunc
}

// timeoutContext is the context of a call whose caller set no deadline. While the call waits, only the timeout or the
// parent can cancel it, so pending.await waits for these two instead of calling Done.
type limited struct{ lazy }

// withDefaultTimeout returns ctx with the timeout, unless ctx already has a deadline. The second result is the new
// context or nil, and the caller must call its cancel method after the call.
func limit(ctx context.Context, timeout time.Duration) (context.Context, *lazy) {
	if _, has := ctx.Deadline(); has {
		return ctx, nil
	}
	l := &limited{lazy{Context: ctx, until: time.Now().Add(timeout)}}
	return l, &l.lazy
}

func (l *lazy) end() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	if l.stop != nil {
		l.stop()
	}
}

// materialized returns the context that Done has created, or nil.
func (l *lazy) waited() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.real
}

func (l *lazy) Deadline() (time.Time, bool) {
	if l.until.IsZero() {
		return l.Context.Deadline()
	}
	return l.until, true
}

func (l *lazy) Done() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.real == nil {
		if l.until.IsZero() {
			l.real, l.stop = context.WithCancel(l.Context)
		} else {
			l.real, l.stop = context.WithDeadline(l.Context, l.until)
		}
		if l.ended {
			l.stop()
		}
	}
	return l.real.Done()
}

func (l *lazy) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.real != nil:
		return l.real.Err()
	case l.ended:
		return context.Canceled
	case l.Context.Err() != nil:
		return l.Context.Err()
	case !l.until.IsZero() && !time.Now().Before(l.until):
		return context.DeadlineExceeded
	}
	return nil
}

func (l *lazy) Value(key any) any {
	if real := l.waited(); real != nil {
		return real.Value(key) // lets package context find the cancelable parent of derived contexts
	}
	return l.Context.Value(key)
}
