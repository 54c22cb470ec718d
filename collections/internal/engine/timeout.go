package engine

import (
	"context"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// Timeout returns d, or a longer timeout if the quorum is too distant or its disks are too slow for d.
func Timeout(b Backend, d time.Duration) time.Duration {
	delay := b.Delay()
	return max(d, timeouts.Commands.ForDisk(delay.RoundTrip, delay.Sync))
}

// minDistance is the round-trip time from which consumers overlap their requests. Below it, fewer and larger requests save CPU time.
const minDistance = 10 * time.Millisecond

// Distance returns the round-trip time to the quorum, or zero if the quorum is near.
func Distance(b Backend) time.Duration {
	if roundTrip := b.Delay().RoundTrip; roundTrip >= minDistance {
		return roundTrip
	}
	return 0
}

// WithProgressTimeout returns a context that is canceled after [Timeout] of d, with the cause
// context.DeadlineExceeded. While the handle is open, the time that its data spends on a slow link does not count.
func (c *Collection) WithProgressTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	t := &progressTimer{coll: c, ctx: ctx, cancel: cancel, timeout: d, interval: min(max(d, 0), PollInterval)}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(t.interval, t.check)
	return ctx, t.stop
}

// progressTimer implements WithProgressTimeout.
type progressTimer struct {
	coll    *Collection
	ctx     context.Context
	cancel  context.CancelCauseFunc
	timeout time.Duration

	mu       sync.Mutex // guards the following fields
	timer    *time.Timer
	interval time.Duration // duration of timer
	waited   time.Duration
}

func (t *progressTimer) check() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.coll.Lifetime.Context.Err() == nil && t.coll.Backend.Delay().Transferring {
		t.interval = PollInterval
	} else {
		t.waited += t.interval
		t.interval = min(Timeout(t.coll.Backend, t.timeout)-t.waited, PollInterval)
	}
	if t.interval <= 0 {
		t.cancel(context.DeadlineExceeded)
	} else if t.ctx.Err() == nil {
		t.timer.Reset(t.interval)
	}
}

func (t *progressTimer) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel(nil)
	t.timer.Stop()
}

// OnShutdown registers f to run when the network is closed, concurrently with the other hooks. f must return promptly
// once its context is done, which is after [Timeout] of ShutdownTimeout at the latest.
func (c *Collection) OnShutdown(f func(context.Context)) (unregister func()) {
	return c.Hooks.add(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, Timeout(c.Backend, ShutdownTimeout))
		defer cancel()
		f(ctx)
	})
}
