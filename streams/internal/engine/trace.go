package engine

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/tracing"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/streams/internal/fan"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// sendTraces sends the trace contexts of the items in the next data frame, as far as the consumer's node can read them.
func (o *producerSide) sendTraces(out *link.Batch, pieces []fan.Piece) {
	if o.version < transport.VersionTraced {
		return
	}
	f := wire.Traces{Channel: o.number}
	at := 0
	for _, p := range pieces {
		if p.Run.Traces != nil {
			f.Items = p.Run.TracesOf(f.Items, p.From, p.To, at)
		}
		at += p.To - p.From
	}
	f.Baggage = o.version >= transport.VersionBaggage && slices.ContainsFunc(f.Items, func(t fan.Trace) bool { return t.Of.Baggage != "" })
	if !f.Baggage {
		f.Items = slices.DeleteFunc(f.Items, func(t fan.Trace) bool { return !t.Of.IsValid() })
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

// arrived is the traces of the items of a parcel.
type arrived struct {
	at     time.Time
	item   int         // index of the next one
	traces []fan.Trace // of those from item on
}

// arrive takes the traces of a number of items that are being put; nil: there are none.
func arrive(in *consumerSide, count int) *arrived {
	if len(in.traces) == 0 || count == 0 {
		return nil
	}
	a := &arrived{at: time.Now(), traces: in.traces}
	in.traces = nil
	return a
}

// next returns the trace of the next item, if it has one.
func (a *arrived) next() *Sent {
	i := a.item
	a.item++
	if len(a.traces) == 0 || a.traces[0].Item != i {
		return nil
	}
	of := a.traces[0].Of
	a.traces = a.traces[1:]
	return &Sent{of, a.at}
}

// Sent returns the trace context of the item that Next returned last, or nil. Calls must not overlap with Next.
func (s *Source) Sent() *Sent { return s.sent }
