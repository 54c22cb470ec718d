package discovery

import (
	"cmp"
	"fmt"
	"strconv"
	"time"
)

// Version orders the entries of one peer, first by incarnation and then by update. Both fields are Unix milliseconds
// according to the peer's clock. They never decrease, so they may run ahead of a clock that was set back.
type Version struct {
	// Start is the incarnation: the node's start time, raised if necessary to exceed all earlier incarnations.
	Start int64
	// Update is the time of the last change to the entry.
	Update int64
}

// Compare returns -1 if v is older than o, +1 if it is newer, and 0 if both are equal.
func (v Version) Compare(o Version) int {
	return cmp.Or(cmp.Compare(v.Start, o.Start), cmp.Compare(v.Update, o.Update))
}

// NewerThan reports whether v is strictly newer than o.
func (v Version) NewerThan(o Version) bool { return v.Compare(o) > 0 }

// String formats the version as "start.update", in milliseconds.
func (v Version) String() string { return fmt.Sprintf("%d.%d", v.Start, v.Update) }

// Short returns Update modulo one week, which is enough to distinguish versions in logs.
func (v Version) Short() string {
	const week = 7 * 24 * 60 * 60 * 1000
	return strconv.FormatInt(v.Update%week, 10)
}

// next returns the version for a change at the given time. The result is always newer than v.
func (v Version) next(now time.Time) Version {
	v.Update = max(v.Update, now.UnixMilli()) + 1
	return v
}
