package wire

import (
	"cmp"

	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// kindForwardTraced is a Forward that carries the span context of some items.
const kindForwardTraced byte = 61

// Trace records the progress of a traced call on one member. The caller's member has a Trace for the whole call, and
// the leader has another from the time it receives the call. Only Parent is sent in messages, and nothing is stored in
// the log.
type Trace struct {
	tracing.Parent

	// Index is the user index of the first command. It is set when the leader proposes the call, and only the leader's
	// event loop uses it.
	Index uint64

	// Received and Proposed are set on the leader.
	Received, Proposed tracing.Mark

	// The remaining marks are set on the caller's member, which may be the leader.
	Sent              tracing.Mark // first sent to the leader
	Resent            tracing.Mark // sent again, because the leader changed or did not receive the call
	Committed         tracing.Mark
	Completed         tracing.Mark // completed for the caller
	Applying, Applied tracing.Mark // start and end of applying the batch that contains the call
}

// tracedItem is the position and Trace of a traced item in a Forward.
type tracedItem struct {
	item uint64
	*Trace
}

func (it *tracedItem) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &it.item)
	if !c.Writes() {
		it.Trace = new(Trace)
	}
	it.Parent.Fields(c)
}

// traces encodes or decodes the traces of the items.
func (m *Forward) traces(c *wirefmt.Coder) {
	var list []tracedItem
	if c.Writes() {
		for i := range m.Items {
			if t := m.Items[i].Trace; t != nil {
				list = append(list, tracedItem{uint64(i), t})
			}
		}
	}
	wirefmt.List(c, &list, len(m.Items), 1+tracing.MinParentSize, (*tracedItem).Fields)
	wirefmt.Ascending(c, list, func(a, b tracedItem) int { return cmp.Compare(a.item, b.item) })
	if c.Err() != nil {
		return // the list may be unsorted
	}
	if n := len(list); n == 0 || list[n-1].item >= uint64(len(m.Items)) {
		c.Fail("trace list is empty or refers to a missing call")
		return
	}
	for _, x := range list {
		m.Items[x.item].Trace = x.Trace
	}
}
