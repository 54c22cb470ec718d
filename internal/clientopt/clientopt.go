// Package clientopt holds the options for the clients of collections that are not public.
package clientopt

// Passive returns a collections.Option with which a client deduplicates its writes only if the collection already does.
// Such a client never locks earlier releases out of a collection, unless the caller gives a write an identity. Package
// collections sets this variable.
var Passive func() any
