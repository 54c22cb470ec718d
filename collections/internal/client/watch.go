package client

import (
	"context"
	"errors"
	"io"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// Changes implements Handle.
func (cl *Client) Changes(ctx context.Context, from groups.Index, follow bool, yield func(*engine.Event) bool) error {
	return cl.streamChanges(ctx, replica.KeyFilter{}, from, follow, yield, nil)
}

// WatchKeys implements engine.Handle.
func (cl *Client) WatchKeys(ctx context.Context, key any, prefix bool, from groups.Index, yield func(*engine.Event) bool) {
	for cl.Types.KeysUnknown() {
		_ = cl.Prepare(ctx) // Connection and When report the causes of errors
		if cl.Types.KeysUnknown() && !cl.Sleep(ctx, engine.PollInterval) {
			return
		}
	}
	if filter, ok := cl.Types.EncodeFilter(key, prefix); ok {
		cl.watch(ctx, filter, from, yield)
	}
}

// watch is WatchKeys with an encoded filter.
func (cl *Client) watch(ctx context.Context, filter replica.KeyFilter, from groups.Index, yield func(*engine.Event) bool) {
	var err error
	if engine.WantsReady(ctx) {
		err = cl.watchWithReady(ctx, filter, from, yield)
	} else {
		err = cl.streamChanges(ctx, filter, from, true, yield, nil)
	}
	if errors.Is(err, fault.ErrTypeMismatch) { // Connection and When report the other causes
		cl.Local.WarnWatchEnded(err)
	}
}

// watchWithReady is watch with Ready events.
func (cl *Client) watchWithReady(ctx context.Context, filter replica.KeyFilter, from groups.Index, yield func(*engine.Event) bool) error {
	for { // a stream without changes has no schema, so it would not reveal incompatible types
		err := cl.Prepare(ctx)
		if err == nil {
			break
		}
		if errors.Is(err, fault.ErrTypeMismatch) || !cl.Sleep(ctx, engine.OfflineRetryDelay) {
			return err
		}
	}
	deliver, caughtUp := cl.Coder.AddReady(yield)
	x := &exchange.Watch{From: from, Sync: !exchange.IsStale(ctx), Filter: filter}
	return cl.runWatch(ctx, x, true, deliver, caughtUp)
}

// KeyChanges implements Handle.
func (cl *Client) KeyChanges(ctx context.Context, key any, prefix bool, from groups.Index, follow bool, yield func(*engine.Event) bool, caughtUp func(groups.Index) bool) error {
	if err := cl.Prepare(ctx); err != nil {
		return err
	}
	filter, ok := cl.Types.EncodeFilter(key, prefix)
	if !ok {
		return fault.NotApplied(errors.New("the key does not match the key type"))
	}
	return cl.streamChanges(ctx, filter, from, follow, yield, caughtUp)
}

// streamChanges is KeyChanges with an encoded filter. caughtUp may be nil.
func (cl *Client) streamChanges(ctx context.Context, filter replica.KeyFilter, from groups.Index, follow bool, yield func(*engine.Event) bool, caughtUp func(groups.Index) bool) error {
	x := &exchange.Watch{From: from, Sync: !exchange.IsStale(ctx) && (from == 0 || !follow), Follow: follow, Filter: filter}
	return cl.runWatch(ctx, x, follow, yield, caughtUp)
}

// runWatch performs x, and updates it after each change, so that another member can continue the stream.
//
// A member does not report that it has caught up if it has nothing to send. If follow is set but x.Follow is not, the end of the
// first stream is therefore passed to caughtUp, and a second stream follows the later changes.
func (cl *Client) runWatch(ctx context.Context, x *exchange.Watch, follow bool, yield func(*engine.Event) bool, caughtUp func(groups.Index) bool) error {
	deliver := cl.Coder.EventsOf(yield)
	var partial partialWrite
	var mismatch error
	each := func() bool {
		if len(x.Changes) > 0 {
			cl.learnSchema(&x.Schema)
			mismatch = fault.NotApplied(cl.Types.CheckSchema(&x.Schema))
			if mismatch != nil {
				return false
			}
		}
		for i := range x.Changes {
			w := &x.Changes[i]
			skip := partial.isRepetition(w, x.From)
			x.From = w.Resume
			if !skip && !deliver(&x.Schema, &w.Change, w.Resume) {
				return false
			}
		}
		if x.CaughtUp && (partial.delivered == 0 || !x.Filter.IsZero()) {
			x.From = x.Reached
			return caughtUp == nil || x.From == exchange.ResumeWithReset || caughtUp(x.From)
		}
		return true
	}
	for more := true; ; {
		err := cl.stream(ctx, &restartableWatch{x, &partial}, exchange.ReadMode(ctx), func() bool {
			more = each()
			return more
		})
		if err == nil && more && follow && !x.Follow {
			x.Follow = true
			if !caughtUp(x.From) {
				return nil
			}
			continue
		}
		if err == nil || !follow || ctx.Err() != nil || !cl.Sleep(ctx, engine.OfflineRetryDelay) {
			return errors.Join(err, mismatch)
		}
	}
}

// partialWrite tracks the changes of a write that a stream has delivered only in part. Another member starts again at the
// first change of that write.
type partialWrite struct {
	version uint64
	// delivered counts the changes that the loop has received, and seen counts the changes of the current stream.
	delivered, seen int
}

// isRepetition records a change and reports whether it was already delivered. from is the position before the change.
func (p *partialWrite) isRepetition(w *exchange.WatchedChange, from groups.Index) bool {
	if w.Kind == exchange.ChangeReset || w.Version != p.version {
		*p = partialWrite{version: w.Version}
	}
	if w.Resume != from || w.Resume == exchange.ResumeWithReset { // the write is complete, or another member will start with a Reset
		repeated := p.seen < p.delivered // a member that does not filter may not have marked this change as the last
		*p = partialWrite{}
		return repeated
	}
	p.seen++
	if p.seen <= p.delivered {
		return true
	}
	p.delivered++
	return false
}

// restartableWatch is an exchange.Watch whose partialWrite each attempt resets.
type restartableWatch struct {
	*exchange.Watch
	partial *partialWrite
}

// Watch implements engine.Handle.
func (cl *Client) Watch(ctx context.Context, from groups.Index, yield func(*engine.Event) bool) {
	cl.watch(ctx, replica.KeyFilter{}, from, yield)
}

// Export implements engine.Handle.
func (cl *Client) Export(ctx context.Context, w io.Writer) (writeErr error) {
	x := &exchange.Export{Stale: exchange.IsStale(ctx), Ephemeral: clientopt.IsEphemeralExport(ctx)}
	err := cl.stream(ctx, x, exchange.ModeOf(x.Stale), func() bool {
		x.Started = true
		_, writeErr = w.Write(x.Data)
		return writeErr == nil
	})
	return errors.Join(err, writeErr)
}
