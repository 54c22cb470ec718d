package wire

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// maxTime is the largest time on the wire, in Unix milliseconds. It lies in the year 37648.
const maxTime = 1 << 50

// millis encodes or decodes a time in Unix milliseconds, or a duration in milliseconds.
func millis(c *wirefmt.Coder, t *int64) {
	ms := uint64(*t)
	wirefmt.Uint(c, &ms)
	if c.Writes() {
		return
	}
	*t = int64(ms)
	if ms > maxTime {
		c.Fail("time of %d ms out of range", ms)
	}
}

// name encodes or decodes a display name, which may be empty.
func name(c *wirefmt.Coder, v *string) {
	c.Text(v, names.Max)
	if !names.Valid(*v) {
		c.Fail("name contains invalid characters")
	}
}

// named encodes or decodes a list that is strictly ascending by ID.
func named(c *wirefmt.Coder, list *[]Named, limit int) {
	wirefmt.List(c, list, limit, id.Size+1, func(x *Named, c *wirefmt.Coder) {
		c.Array(x.ID[:])
		name(c, &x.Name)
	})
	wirefmt.Ascending(c, *list, func(a, b Named) int { return a.ID.Compare(b.ID) })
}
