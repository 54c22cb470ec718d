package member

import (
	"math"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Fields implements [wirefmt.Message]: members in order, each as a change that adds it, and its vote; then who was taken
// out; then the sessions by their last use, with the number of the last call. Tables with equal content have equal
// encodings. A table that is read must be empty.
func (t *Table) Fields(c *wirefmt.Cursor) {
	var rows []*Row
	if c.Writes() {
		rows = t.All()
	}
	wirefmt.List(c, &rows, math.MaxInt, opSize+1, func(r **Row, c *wirefmt.Cursor) {
		if !c.Writes() {
			*r = new(Row)
		}
		op := Op{Kind: Add, Member: (*r).Member}
		op.Fields(c)
		c.Bool(&(*r).Voter)
		if c.Writes() || c.Err() != nil {
			return
		}
		if (*r).Member = op.Member; t.rows[op.Member.ID] != nil {
			c.Fail("member %d twice", op.Member.ID)
		}
		t.rows[op.Member.ID] = *r
	})
	wirefmt.List(c, &t.removed, removedKept, 1, func(id *uint64, c *wirefmt.Cursor) { wirefmt.Uint(c, id) })
	n := c.Length(t.Sessions.Len(), t.Sessions.most, 2)
	if c.Writes() {
		for id, calls := range t.Sessions.All {
			wirefmt.Uint(c, &id)
			wirefmt.Uint(c, &calls)
		}
		return
	}
	for range n {
		var id, calls uint64
		wirefmt.Uint(c, &id)
		wirefmt.Uint(c, &calls)
		if id == 0 || calls == 0 || t.Sessions.Calls(id) != 0 {
			c.Fail("a session without number or calls, or twice")
			return
		}
		t.Sessions.set(id, calls)
	}
}
