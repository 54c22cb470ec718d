package bridge

import (
	"io"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
)

// Collections has the hooks of package collections. They are safe for concurrent use. opts is a []collections.Option,
// and kind is named as in collections.Status.
var Collections interface {
	// Passive returns a collections.Option for the clients of the command and of HTTP servers. At a local replica, such
	// a client deduplicates a write only if the caller gives it an identity. A passive handle ignores options for other
	// kinds and roles, because its opener passes the same options to all.
	Passive() any

	// Gateway returns a collections.Option for a client that writes on behalf of unrelated callers. The client does not
	// report collections.ErrWritesLost, which would reach an arbitrary caller.
	Gateway() any

	// OnlyUnset returns a collections.Option with which SetRetention changes only the settings that the log has never had.
	OnlyUnset() any

	// NeedsReplica reports whether opts has an option that only a replica applies to the collection: Voter or Quota.
	NeedsReplica(opts any) bool

	// CheckKind returns an error if one of the options is invalid, or does not apply to a kind of collection.
	CheckKind(kind, name string, opts any) error

	// Access returns the id and the access rules of a collection's group, without opening the collection.
	Access(kind, name string, opts any) (groupaccess.Access, error)

	// OpenTyped opens a client that has string keys, int priorities and the given values, and only the methods that the
	// clients of all kinds share. It declares these types without instantiating a generic client.
	OpenTyped(net *mosaik.Network, kind, name string, values clientopt.Values, opts any) (io.Closer, error)

	// CountExpired reads the snapshot of a collection into memory, and counts the data that expires after then and not
	// after now. It reads nothing if the kind has no retention. Otherwise it fails with errors.ErrUnsupported if the
	// snapshot is nil.
	CountExpired(kind string, snapshot io.Reader, then, now time.Time) (collectionadmin.Expired, error)

	// Remaining returns how much longer a *collections.Lease is guaranteed without a further renewal, or zero if it has ended.
	Remaining(lease any) time.Duration

	// Replica returns the private operations of a handle that has a replica, such as a *collections.Map.
	Replica(handle any) collectionadmin.Replica

	// ClientBackend returns the private operations of a client, such as a *collections.MapClient, as a
	// jsoncollection.Backend.
	ClientBackend(client any) any
}
