package clientopt

import (
	"context"

	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// KeyWatch selects changes of a map for [WatchKeys].
type KeyWatch struct {
	Key    string // JSON
	Prefix bool   // Key is a prefix
	From   uint64 // position to resume from
	Follow bool   // wait for further changes
}

// KeyWatcher is the backend of a client. C is the type of its changes.
type KeyWatcher[C any] interface {
	WatchKeys(ctx context.Context, w KeyWatch, yield func(C) bool) error
}

// WatchKeys calls yield with the selected changes, on a JSON client of a map that has types. Whenever the client has caught
// up, it also yields a change of kind zero with the version and the position that it has reached.
func WatchKeys[C any](ctx context.Context, client any, w KeyWatch, yield func(C) bool) error {
	return collectionadmin.Backend[KeyWatcher[C]](client).WatchKeys(ctx, w, yield)
}
