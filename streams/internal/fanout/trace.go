package fanout

import (
	"sort"

	"github.com/mosaik-go/mosaik/internal/base/tracing"
)

// Limits on the trace contexts of one batch, so that they fit into one frame.
const (
	MaxTraces  = 1024      // items that have a trace context
	maxBaggage = 256 << 10 // total bytes of baggage
)

// Trace is the trace context of an item.
type Trace struct {
	Item   int // index in the run, or in the batch
	Parent *tracing.Parent
}

// tracesIn returns the trace contexts of the items in [i, j).
func (r *Run) tracesIn(i, j int) []Trace {
	index := func(item int) int {
		return sort.Search(len(r.Traces), func(k int) bool { return r.Traces[k].Item >= item })
	}
	return r.Traces[index(i):index(j)]
}

// AppendTraces appends the trace contexts of the items in [i, j) to dst. It shifts their indexes so that item i gets
// the index at.
func (r *Run) AppendTraces(dst []Trace, i, j, at int) []Trace {
	for _, t := range r.tracesIn(i, j) {
		dst = append(dst, Trace{t.Item - i + at, t.Parent})
	}
	return dst
}

// traceUsage counts the trace contexts of a batch.
type traceUsage struct{ traces, baggage int }

// fit returns how many of the n items from index i on fit into the batch, and counts their trace contexts. At least one
// item fits into an empty batch.
func (u *traceUsage) fit(r *Run, i, n int) int {
	for _, t := range r.tracesIn(i, i+n) {
		if u.traces == MaxTraces || u.baggage+len(t.Parent.Baggage) > maxBaggage {
			return t.Item - i
		}
		u.traces++
		u.baggage += len(t.Parent.Baggage)
	}
	return n
}
