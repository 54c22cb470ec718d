package logcheck

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// This file holds the workload of a second log, which is small and keeps unread items. All of its appends are conditional, and it
// is trimmed only up to its slowest consumer, so no consumer may lose an item.

// The kinds of events of the bounded log.
const (
	AppendedIf Kind = "appended conditionally" // the entry ID was acknowledged at Offset
	RejectedIf Kind = "failed its condition"   // the condition of the entry ID did not hold, or its append was not applied
	Full       Kind = "rejected by a full log" // the append of the entry ID failed with collections.ErrLogFull
	Kept       Kind = "kept for the cursor"    // the cursor received the entry ID at Offset
	KeptJob    Kind = "kept for the workers"   // a worker received the entry ID at Offset
	Trimmed    Kind = "trimmed"                // a trim before Offset was acknowledged
)

const (
	boundedPadding = 1 << 10
	// The cursor stalls for stallTime at every stallInterval-th offset, which fills the log.
	stallInterval = 40
	stallTime     = 4 * time.Second
)

// BoundedRetention returns the options with which [Workload.Bounded] must be opened.
func BoundedRetention() []collections.Option {
	return []collections.Option{collections.KeepBytes(16 * boundedPadding), collections.KeepFor(2 * time.Second), collections.KeepUnread()}
}

// produceBounded appends to the bounded log and trims it until ctx is done.
func (w *Workload) produceBounded(ctx context.Context) {
	var producers sync.WaitGroup
	producers.Go(func() { repeat(ctx, time.Second, w.withBoundedInfo(w.appendIf)) })
	producers.Go(func() { repeat(ctx, 4*time.Second, w.withBoundedInfo(w.trim)) })
	producers.Wait()
}

// consumeBounded runs the cursor and the workers of the bounded log until ctx is done.
func (w *Workload) consumeBounded(ctx context.Context) {
	var consumers sync.WaitGroup
	consumers.Go(func() { repeat(ctx, retryDelay, w.followBounded) })
	consumers.Go(func() { repeat(ctx, retryDelay, w.workBounded) })
	consumers.Wait()
}

// withBoundedInfo returns a step that calls do with the state of the bounded log, once its consumers exist.
func (w *Workload) withBoundedInfo(do func(context.Context, collections.LogInfo)) func(context.Context) {
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if info, err := w.Bounded.Info(ctx); err == nil && len(info.Cursors) > 0 && len(info.Workers) > 0 {
			do(ctx, info)
		}
	}
}

// appendIf appends entries whose Sequence is the offset that they must get. Some conditions are outdated on purpose.
func (w *Workload) appendIf(ctx context.Context, info collections.LogInfo) {
	next, entries := info.Next-rand.Uint64N(4)/3, make([]Entry, 1+rand.N(4))
	for i := range entries {
		id := rand.Uint64()
		entries[i] = Entry{ID: id, Sequence: next + uint64(i), Padding: padding(id, boundedPadding)}
	}
	span, ok, err := w.Bounded.AppendIf(ctx, next, entries...)
	for i, e := range entries {
		switch {
		case ok:
			w.record(Event{Kind: AppendedIf, ID: e.ID, Offset: span.First + uint64(i)})
		case errors.Is(err, collections.ErrLogFull):
			w.record(Event{Kind: Full, ID: e.ID})
		case err == nil || errors.Is(err, collections.ErrNotApplied):
			w.record(Event{Kind: RejectedIf, ID: e.ID})
		}
	}
}

// trim removes the processed items, and checks that earlier trims are still in effect.
func (w *Workload) trim(ctx context.Context, info collections.LogInfo) {
	if info.Oldest < w.trimmedBefore || info.Bytes > 2*info.KeepBytes { // a rewrite stores some items twice
		w.record(Event{Kind: Failed, Error: fmt.Sprintf("after a trim before %d, the bounded log is %+v", w.trimmedBefore, info)})
	}
	before := min(info.Cursors[0].Offset, info.Workers[0].Offset)
	if err := w.Bounded.Trim(ctx, collections.AtOffset(before)); err == nil {
		w.trimmedBefore = before
		w.record(Event{Kind: Trimmed, Offset: before})
	}
}

// receiveBounded records an item of the bounded log, or the loss of items.
func (w *Workload) receiveBounded(kind Kind, item collections.Item[Entry], err error) {
	switch {
	case errors.Is(err, collections.ErrTrimmed), errors.Is(err, collections.ErrUndecodable), errors.Is(err, collections.ErrHistoryChanged):
		w.record(Event{Kind: Failed, Error: "the bounded log: " + err.Error()})
	case err != nil: // the fault has interrupted the consumer
	case item.Value.Sequence != item.Offset:
		w.record(Event{Kind: Failed, Error: fmt.Sprintf("an append for offset %d got offset %d", item.Value.Sequence, item.Offset)})
	default:
		w.record(Event{Kind: kind, ID: item.Value.ID, Offset: item.Offset})
	}
}

func (w *Workload) followBounded(ctx context.Context) {
	cursor := w.Bounded.Cursor(consumerName)
	for item, err := range cursor.Tail(ctx) {
		w.receiveBounded(Kept, item, err)
		if err != nil || cursor.Commit(ctx, item) != nil {
			return
		}
		if item.Offset%stallInterval == 0 {
			backoff.Sleep(ctx, stallTime)
		}
	}
}

func (w *Workload) workBounded(ctx context.Context) {
	pool := collections.Pool{Workers: 2, Lease: workerLease, GracePeriod: -1}
	err := w.Bounded.Workers(consumerName).RunPool(ctx, pool, func(_ context.Context, job *collections.LogJob[Entry]) error {
		w.receiveBounded(KeptJob, job.Item(), nil)
		return nil
	})
	if err != nil {
		w.receiveBounded(KeptJob, collections.Item[Entry]{}, err)
	}
}

// checkBounded checks that each offset of the bounded log has one entry, that no rejected entry is visible, and that both consumers
// have received every acknowledged entry.
func (c *checker) checkBounded() {
	ids, visible, received := make(map[uint64]uint64), make(map[uint64]bool), make(map[Event]bool)
	for _, kind := range []Kind{AppendedIf, Kept, KeptJob} {
		for _, e := range c.byKind[kind] {
			if id, ok := ids[e.Offset]; ok && id != e.ID {
				c.violate("offset %d of the bounded log has two entries", e.Offset)
			}
			ids[e.Offset], visible[e.ID], received[Event{Kind: kind, Offset: e.Offset}] = e.ID, true, true
		}
	}
	for _, kind := range []Kind{RejectedIf, Full} {
		for _, e := range c.byKind[kind] {
			if visible[e.ID] {
				c.violate("the rejected entry %x is visible in the bounded log", e.ID)
			}
		}
	}
	for _, kind := range []Kind{Kept, KeptJob} {
		for _, e := range c.byKind[AppendedIf] {
			if !received[Event{Kind: kind, Offset: e.Offset}] {
				c.violate("offset %d of the bounded log was not %s", e.Offset, kind)
			}
		}
	}
}
