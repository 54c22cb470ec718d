// Package writeid lets the packages that are built on collections set and read the identity that a context gives to a
// write.
package writeid

import "context"

// Key is the context key of the identity. Package collections defines its values, except for [Slot].
type Key struct{}

// Stable is an identity from which the generated parts of a write, such as the key of a job, can be derived.
type Stable interface {
	// StableText returns text that is the same for all repetitions of the write, and differs for all other writes.
	StableText(context.Context) (string, error)
}

// StableText returns the text of a [Stable] identity, or "" if ctx has none.
func StableText(ctx context.Context) (string, error) {
	if s, ok := ctx.Value(Key{}).(Stable); ok {
		return s.StableText(ctx)
	}
	return "", nil
}
