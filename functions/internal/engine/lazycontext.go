package engine

import (
	"context"
	"sync"
	"time"
)

// lazyContext is a cancelable context with an optional deadline. It creates its timer and channel only when Done is
// called, which most calls never do.
type lazyContext struct {
	context.Context           // the parent; immutable
	deadline        time.Time // zero means no deadline; immutable

	mu       sync.Mutex // guards all following fields
	canceled bool
	inner    context.Context // created by the first call of Done
	stop     context.CancelFunc
}

// timeoutContext is the context of a call whose caller set no deadline. While the call waits, only the timeout or the
// parent can cancel it, so pending.await waits for these two instead of calling Done.
type timeoutContext struct{ lazyContext }

// withDefaultTimeout returns ctx with the timeout, unless ctx already has a deadline. The second result is the new
// context or nil, and the caller must call its cancel method after the call.
func withDefaultTimeout(ctx context.Context, timeout time.Duration) (context.Context, *lazyContext) {
	if _, has := ctx.Deadline(); has {
		return ctx, nil
	}
	l := &timeoutContext{lazyContext{Context: ctx, deadline: time.Now().Add(timeout)}}
	return l, &l.lazyContext
}

func (l *lazyContext) cancel() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.canceled = true
	if l.stop != nil {
		l.stop()
	}
}

// materialized returns the context that Done has created, or nil.
func (l *lazyContext) materialized() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.inner
}

func (l *lazyContext) Deadline() (time.Time, bool) {
	if l.deadline.IsZero() {
		return l.Context.Deadline()
	}
	return l.deadline, true
}

func (l *lazyContext) Done() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inner == nil {
		if l.deadline.IsZero() {
			l.inner, l.stop = context.WithCancel(l.Context)
		} else {
			l.inner, l.stop = context.WithDeadline(l.Context, l.deadline)
		}
		if l.canceled {
			l.stop()
		}
	}
	return l.inner.Done()
}

func (l *lazyContext) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.inner != nil:
		return l.inner.Err()
	case l.canceled:
		return context.Canceled
	case l.Context.Err() != nil:
		return l.Context.Err()
	case !l.deadline.IsZero() && !time.Now().Before(l.deadline):
		return context.DeadlineExceeded
	}
	return nil
}

func (l *lazyContext) Value(key any) any {
	if inner := l.materialized(); inner != nil {
		return inner.Value(key) // lets package context find the cancelable parent of derived contexts
	}
	return l.Context.Value(key)
}
