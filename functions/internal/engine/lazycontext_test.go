package engine

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A lazyContext behaves like a standard context, whether or not Done has been called.
func TestLazyContext(t *testing.T) {
	t.Parallel()
	type key struct{}
	for _, waited := range []bool{false, true} {
		for _, c := range []struct {
			what string
			end  func(l *lazyContext, parent context.CancelFunc)
			want error
		}{
			{"cancel", func(l *lazyContext, _ context.CancelFunc) { l.cancel() }, context.Canceled},
			{"the parent's cancel", func(_ *lazyContext, parent context.CancelFunc) { parent() }, context.Canceled},
			{"the deadline", func(*lazyContext, context.CancelFunc) { time.Sleep(time.Second) }, context.DeadlineExceeded},
		} {
			synctest.Test(t, func(t *testing.T) {
				parent, cancel := context.WithCancel(context.WithValue(t.Context(), key{}, 1))
				defer cancel()
				ctx, l := withDefaultTimeout(parent, time.Second)
				defer l.cancel()
				var child context.Context
				if waited {
					var stop context.CancelFunc
					child, stop = context.WithTimeout(ctx, time.Hour)
					defer stop()
				}
				if until, ok := ctx.Deadline(); !ok || time.Until(until) != time.Second || ctx.Err() != nil || context.Cause(ctx) != nil || ctx.Value(key{}) != 1 {
					t.Errorf("wrong initial state; Err is %v", ctx.Err())
				}
				c.end(l, cancel)
				synctest.Wait()
				if !errors.Is(ctx.Err(), c.want) || !errors.Is(context.Cause(ctx), c.want) {
					t.Errorf("after %s: %v", c.what, ctx.Err())
				}
				if child != nil && !errors.Is(child.Err(), c.want) {
					t.Errorf("after %s the derived context has: %v", c.what, child.Err())
				}
				select {
				case <-ctx.Done():
				default:
					t.Errorf("after %s Done is not closed", c.what)
				}
			})
		}
	}
	own, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	if ctx, l := withDefaultTimeout(own, time.Second); ctx != own || l != nil {
		t.Error("a deadline was replaced")
	}
}
