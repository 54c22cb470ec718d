package streams

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/discovery"
)

// watchable is the state of a producer or consumer that When waits on.
type watchable interface {
	WaitOnline(ctx context.Context, want bool) error
	WaitPeers(ctx context.Context, ok func([]discovery.PeerInfo) bool) error
	Peers() []discovery.PeerInfo
}

// When waits for conditions of a producer or consumer. Each blocking method returns nil as soon as its condition holds,
// which may be immediately. It returns the error of ctx if ctx is done first, and [ErrClosed] if the producer or
// consumer is closed. A When is reusable and safe for concurrent use. It does not poll: conditions are evaluated when a
// channel or a peer entry changes.
type When struct {
	w        watchable
	lifetime context.Context // canceled when the handle is closed
}

// Online waits until the online condition is met; see [OnlineWhen].
func (w *When) Online(ctx context.Context) error {
	return w.wait(ctx, "online", func(ctx context.Context) error { return w.w.WaitOnline(ctx, true) })
}

// Offline waits until the online condition is not met.
func (w *When) Offline(ctx context.Context) error {
	return w.wait(ctx, "offline", func(ctx context.Context) error { return w.w.WaitOnline(ctx, false) })
}

// Subscribed waits until the conditions are met. Without conditions, it waits until there is an open channel. The
// conditions apply to the consumers of a producer, or to the producers of a consumer.
func (w *When) Subscribed(ctx context.Context, conditions ...Condition) error {
	return w.wait(ctx, "subscribed", func(ctx context.Context) error {
		return w.w.WaitPeers(ctx, func(p []discovery.PeerInfo) bool { return conditionsMet(conditions, p) })
	})
}

// Unsubscribed waits until there is no open channel.
func (w *When) Unsubscribed(ctx context.Context) error {
	return w.wait(ctx, "unsubscribed", func(ctx context.Context) error {
		return w.w.WaitPeers(ctx, func(p []discovery.PeerInfo) bool { return len(p) == 0 })
	})
}

// Met reports whether the conditions are currently met.
func (w *When) Met(conditions ...Condition) bool { return conditionsMet(conditions, w.w.Peers()) }

func (w *When) wait(ctx context.Context, what string, fn func(context.Context) error) error {
	ctx, done := withLifetime(ctx, w.lifetime)
	defer done()
	if err := publicError(fn(ctx)); err != nil {
		return fmt.Errorf("streams: wait until %s: %w", what, err)
	}
	return nil
}

// withLifetime returns a copy of ctx that is also canceled, with the cause ErrClosed, when lifetime is done.
func withLifetime(ctx, lifetime context.Context) (context.Context, func()) {
	merged, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(lifetime, func() { cancel(ErrClosed) })
	return merged, func() {
		stop()
		cancel(nil)
	}
}
