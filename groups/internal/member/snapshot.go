package member

import (
	"math"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Fields implements [wirefmt.Message]. The encoding consists of three lists:
//
//   - the members in the order of All, each as an Add operation and a voter flag;
//   - the IDs of the removed members;
//   - the sessions, least recently used first, each with its last sequence number.
//
// Equal tables have equal encodings. To decode, t must be empty.
func (t *Table) Fields(c *wirefmt.Coder) {
	var rows []*Row
	if c.Writes() {
		rows = t.All()
	}
	wirefmt.List(c, &rows, math.MaxInt, opSize+1, func(r **Row, c *wirefmt.Coder) {
		if !c.Writes() {
			*r = new(Row)
		}
		op := Op{Kind: Add, Member: (*r).Member}
		op.Fields(c)
		c.Bool(&(*r).Voter)
		if c.Writes() || c.Err() != nil {
			return
		}
		(*r).Member = op.Member
		if t.rows[op.Member.ID] != nil {
			c.Fail("duplicate member %d", op.Member.ID)
		}
		t.rows[op.Member.ID] = *r
	})
	wirefmt.List(c, &t.removed, maxRemoved, 1, func(id *uint64, c *wirefmt.Coder) { wirefmt.Uint(c, id) })
	n := c.Length(t.Sessions.Len(), t.Sessions.limit, 2)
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
			c.Fail("session is duplicated, or has no ID or no calls")
			return
		}
		t.Sessions.add(id, calls)
	}
}
