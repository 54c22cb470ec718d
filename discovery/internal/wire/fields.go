package wire

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// maxTime bounds times on the wire: milliseconds until the year 37648.
const maxTime = 1 << 50

// moment is a time in milliseconds since the Unix epoch, or a number of milliseconds.
func moment(c *wirefmt.Cursor, t *int64) {
	ms := uint64(*t)
	wirefmt.Uint(c, &ms)
	if c.Writes() {
		return
	}
	if *t = int64(ms); ms > maxTime {
		c.Fail("a time of %d ms", ms)
	}
}

// name is a readable name, which may be empty.
func name(c *wirefmt.Cursor, v *string) {
	if c.Text(v, names.Max); !names.Valid(*v) {
		c.Fail("a name with characters that a name may not have")
	}
}

// named is a list that is strictly ascending by id.
func named(c *wirefmt.Cursor, list *[]Named, most int) {
	wirefmt.List(c, list, most, id.Size+1, func(x *Named, c *wirefmt.Cursor) {
		c.Array(x.ID[:])
		name(c, &x.Name)
	})
	wirefmt.Ascending(c, *list, func(a, b Named) int { return a.ID.Compare(b.ID) })
}
