package collections

import (
	"context"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
)

// ChangeKind is the kind of a [Change].
type ChangeKind uint8

// The kinds of changes.
const (
	// Reset invalidates all changes and elements received so far, and is followed by the current elements. It is
	// delivered when the changes since the given version are no longer available.
	Reset    ChangeKind = iota + 1
	Put                 // Key was set to New; Old is the previous value
	Deleted             // Key with the value Old was removed by a write
	Expired             // Key with the value Old has expired; see [TTL]
	Evicted             // Key with the value Old was evicted from a full queue; see [Bounded]
	Cleared             // all elements were removed
	Inserted            // New was inserted at position At of a Vec
	Replaced            // New has replaced Old at position At of a Vec
	Removed             // Old was removed from position At of a Vec, by a write or by eviction
	Ready               // the elements received so far are complete; delivered only with [WithReady]
)

var changeKinds = [...]string{Reset: "reset", Put: "put", Deleted: "deleted", Expired: "expired", Evicted: "evicted", Cleared: "cleared",
	Inserted: "inserted", Replaced: "replaced", Removed: "removed", Ready: "ready"}

// String returns the kind in lower case.
func (k ChangeKind) String() string {
	if int(k) >= len(changeKinds) || changeKinds[k] == "" {
		return "unknown"
	}
	return changeKinds[k]
}

// WithReady returns a context with which the Watch, WatchKey and WatchPrefix loops of collections also receive a [Ready] change. It
// follows the initial elements, even if there are none, and the elements after each [Reset]. A loop that resumes from a position
// receives it after the changes that it has missed. Ready has only a Version and a Resume.
//
// Ready is delivered only after the collection has been online. Pass the context only to loops that expect Ready.
func WithReady(ctx context.Context) context.Context {
	return context.WithValue(ctx, engine.ReadyKey{}, true)
}

// Change is one change of a collection.
type Change[K comparable, V any] struct {
	Kind     ChangeKind
	Key      K
	At       int // position in a Vec
	New, Old V

	// Version is the version of the write that caused the change. One write can cause several changes.
	Version Version

	// Resume is an opaque position to pass to Watch, on any node, to continue after this change. Do not compare it with
	// versions.
	//
	// If this is not the last change of its write, Watch repeats all changes of that write. If the initial elements
	// were not read to the end, Watch delivers a Reset and repeats all of them. Watch also delivers a Reset if the
	// collection has lost writes that the loop has seen: after a restore from a backup, after recovery from quorum
	// loss, or after all members of an in-memory collection have stopped.
	Resume Version
}
