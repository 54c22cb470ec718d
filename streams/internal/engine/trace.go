package engine

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// sendTraces sends the trace contexts of the items in the next data frame.
func (ps *producerSide) sendTraces(out *link.Batch, chunks []fanout.Chunk) {
	f := wire.Traces{Channel: ps.number}
	at := 0
	for _, p := range chunks {
		if p.Run.Traces != nil {
			f.Items = p.Run.AppendTraces(f.Items, p.From, p.To, at)
		}
		at += p.To - p.From
	}
	f.Baggage = slices.ContainsFunc(f.Items, func(t fanout.Trace) bool { return t.Parent.Baggage != "" })
	if !f.Baggage {
		f.Items = slices.DeleteFunc(f.Items, func(t fanout.Trace) bool { return !t.Parent.IsValid() })
	}
	if len(f.Items) > 0 {
		out.Frame(f.Append)
	}
}

// Sent is the trace context of an item, and the time when the item arrived on this node.
type Sent struct {
	*tracing.Parent
	Arrived time.Time
}

// batchTraces iterates over the trace contexts of a batch.
type batchTraces struct {
	at     time.Time      // when the batch arrived
	item   int            // index of the next item
	traces []fanout.Trace // trace contexts of the remaining items
}

// takeTraces moves the pending trace contexts of cs to a batch of count items. It returns nil if there are none.
func takeTraces(cs *ConsumerSide, count int) *batchTraces {
	if len(cs.traces) == 0 || count == 0 {
		return nil
	}
	a := &batchTraces{at: time.Now(), traces: cs.traces}
	cs.traces = nil
	return a
}

// next returns the trace context of the next item, or nil if it has none.
func (t *batchTraces) next() *Sent {
	i := t.item
	t.item++
	if len(t.traces) == 0 || t.traces[0].Item != i {
		return nil
	}
	parent := t.traces[0].Parent
	t.traces = t.traces[1:]
	return &Sent{parent, t.at}
}

// Sent returns the trace context of the item that Next returned last, or nil. It must not be called concurrently with
// Next.
func (s *Source) Sent() *Sent { return s.sent }
