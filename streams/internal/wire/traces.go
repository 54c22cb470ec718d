package wire

import (
	"cmp"

	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
)

// Traces carries the trace contexts of the items in the channel's next Data frame. Items that are not listed have no
// trace context.
type Traces struct {
	Channel uint32
	Items   []fanout.Trace
	Baggage bool // the frame has KindBaggage instead of KindTraces; set it before Decode
}

// Fields implements [wirefmt.Message].
func (f *Traces) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &f.Channel)
	wirefmt.List(c, &f.Items, fanout.MaxTraces, 1+tracing.MinParentSize, func(t *fanout.Trace, c *wirefmt.Coder) {
		wirefmt.Int(c, &t.Item, MaxWindow)
		if !c.Writes() {
			t.Parent = new(tracing.Parent)
		}
		if f.Baggage {
			t.Parent.FieldsWithBaggage(c)
		} else {
			t.Parent.Fields(c)
		}
	})
	wirefmt.Ascending(c, f.Items, func(a, b fanout.Trace) int { return cmp.Compare(a.Item, b.Item) })
}

// Append appends the frame's body.
func (f Traces) Append(dst []byte) []byte {
	kind := KindTraces
	if f.Baggage {
		kind = KindBaggage
	}
	return wirefmt.Append(append(dst, byte(kind)), &f)
}

// Decode decodes the frame's body, without the kind byte.
func (f *Traces) Decode(body []byte) error {
	*f = Traces{Baggage: f.Baggage}
	return wirefmt.Decode(body, f)
}
