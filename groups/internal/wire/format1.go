package wire

import (
	"math"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// AncestryV1 is [Ancestry.Fields] for storage format 1, which has no [Policy]. Package core defines the formats.
func AncestryV1(c *wirefmt.Coder, o *Ancestry) {
	o.bootstrapFields(c)
	parents(c, &o.Parents)
}

// GoneListV1 is [GoneList] for storage format 1, which has no Surfaced field.
func GoneListV1(c *wirefmt.Coder, list *[]Gone) {
	wirefmt.List(c, list, math.MaxInt, minGoneSize-1, (*Gone).fieldsV1)
}
