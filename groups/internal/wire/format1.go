package wire

import (
	"math"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Ancestry1 is [Ancestry.Fields] in format 1, see package core: there is no [Policy].
func AncestryV1(c *wirefmt.Cursor, o *Ancestry) {
	o.founding(c)
	parents(c, &o.Parents)
}

// Histories1 is [Histories] in format 1: there is no Surfaced.
func GoneListV1(c *wirefmt.Cursor, list *[]Gone) {
	wirefmt.List(c, list, math.MaxInt, goneMin-1, (*Gone).ending)
}
