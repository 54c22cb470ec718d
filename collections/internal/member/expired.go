package member

import (
	"io"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// CountExpired counts the data in a snapshot that expires between two times. It is not inlined, because the caller's package
// would then compile the replica's types again.
//
//go:noinline
func CountExpired(kind engine.Kind, snapshot io.Reader, then, now time.Time) (none collectionadmin.Expired, _ error) {
	r := replica.New(kind.Rows)
	if err := r.Restore(snapshot); err != nil {
		return none, err
	}
	return r.Expired(then.UnixNano(), now.UnixNano()), nil
}
