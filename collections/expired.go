package collections

import (
	"errors"
	"io"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/member"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// CountExpired implements collectionadmin.CountExpired.
func (*options) CountExpired(kind string, snapshot io.Reader, then, now time.Time) (none collectionadmin.Expired, _ error) {
	kinds := []engine.Kind{engine.KindMap, engine.KindSet, engine.KindCell, engine.KindOnce, engine.KindQueue, engine.KindLog}
	i := slices.IndexFunc(kinds, func(k engine.Kind) bool { return k.Name == kind })
	if i < 0 {
		return none, nil
	}
	if snapshot == nil {
		return none, errors.ErrUnsupported
	}
	return member.CountExpired(kinds[i], snapshot, then, now)
}
