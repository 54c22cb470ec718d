// Package clientopt holds the options and operations of the clients of collections that are not public.
package clientopt

import "context"

// Passive returns a collections.Option with which a client deduplicates its writes only if the collection already does.
// Such a client never locks earlier releases out of a collection, unless the caller gives a write an identity. It does
// not warn about options for replicas, because its opener passes the same options to both. Package collections sets
// this variable.
var Passive func() any

// NeedsReplica reports whether opts, a []collections.Option, has an option that only a replica applies to the
// collection: Voter or Quota. Package collections sets this variable.
var NeedsReplica func(opts any) bool

// Values is the type of the values that [OpenTyped] declares.
type Values int

// The types are string, int64, float64 and any.
const (
	Strings Values = iota
	Integers
	Floats
	JSON
)

// OpenTyped opens a client that has string keys, int priorities and the given values, and only the methods that the
// clients of all kinds share. It declares these types without instantiating a generic client. net is a *mosaik.Network,
// kind is named as in collections.Status, and opts is a []collections.Option. Package collections sets this variable.
var OpenTyped func(net any, kind, name string, values Values, opts any) (any, error)

// Skip uses up the idempotency key of ctx for a write that has no effect, on a client with JSON values. If an earlier
// write with that key was applied, Skip returns its outcome instead. Package collections sets this variable.
var Skip func(ctx context.Context, client any) (Outcome, error)

// Outcome is the result of [Skip].
type Outcome struct {
	// Applied reports whether an earlier write was applied. Value is then the JSON of the value that it replaced or removed.
	Applied bool
	Value   string
	Evicted bool
	// Version is the version of the first write with the key.
	Version uint64
}
