package wire

import (
	"cmp"

	"github.com/mosaik-go/mosaik/internal/tracing"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// kindForwardTraced is a Forward that says of some items which span they are part of. Programs of level 2 know it.
const kindForwardTraced byte = 61

// Trace follows a call that is traced on one member. The caller's member has one for the whole call, and the leader another
// one from when the call comes. Only Parent is in messages, and nothing of it in the log.
type Trace struct {
	tracing.Parent

	// Index is the user index of the first command, from when the leader has proposed the call. The leader's loop alone
	// uses it.
	Index uint64

	// At the leader.
	Received, Proposed tracing.Mark

	// At the caller's member, which may be the leader.
	Sent              tracing.Mark // to the leader
	Resent            tracing.Mark // likewise, since the leader has changed or lacked it
	Committed         tracing.Mark
	Completed         tracing.Mark // for its caller
	Applying, Applied tracing.Mark // the commands that were applied at once with those of the call
}

// traced is an item of a Forward that has a Trace.
type traced struct {
	item uint64
	*Trace
}

func (x *traced) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &x.item)
	if !c.Writes() {
		x.Trace = new(Trace)
	}
	x.Parent.Fields(c)
}

// traces are those of the items.
func (m *Forward) traces(c *wirefmt.Cursor) {
	var list []traced
	if c.Writes() {
		for i := range m.Items {
			if t := m.Items[i].Trace; t != nil {
				list = append(list, traced{uint64(i), t})
			}
		}
	}
	wirefmt.List(c, &list, len(m.Items), 1+tracing.ParentMin, (*traced).Fields)
	wirefmt.Ascending(c, list, func(a, b traced) int { return cmp.Compare(a.item, b.item) })
	if c.Err() != nil {
		return // the list may not be in order
	}
	if n := len(list); n == 0 || list[n-1].item >= uint64(len(m.Items)) {
		c.Fail("calls that are traced are missing")
		return
	}
	for _, x := range list {
		m.Items[x.item].Trace = x.Trace
	}
}
