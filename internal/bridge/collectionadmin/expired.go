package collectionadmin

import (
	"io"
	"time"
)

// Expired counts the data of a collection that expires in a period.
type Expired struct {
	Entries, DeadLetters, Results int
	// Items counts the items of a log. It is an upper bound if Estimated is set.
	Items     uint64
	Estimated bool
}

// CountExpired reads the snapshot of a collection into memory, and counts the data that expires after then and not after now. It
// reads nothing if the kind has no retention. Otherwise it fails with errors.ErrUnsupported if the snapshot is nil. The type
// parameters are the same as in [GroupID].
func CountExpired[O ~func(P) error, P interface {
	CountExpired(kind string, snapshot io.Reader, then, now time.Time) (Expired, error)
}](kind string, snapshot io.Reader, then, now time.Time) (Expired, error) {
	var options P
	return options.CountExpired(kind, snapshot, then, now)
}
