// Package inplace lets the state machines of this module apply commands with fewer allocations than groups.Machine allows,
// without a public interface in package groups.
package inplace

// Position is the position of a command in the log.
type Position struct {
	Index uint64
	Time  int64 // the group's time in Unix nanoseconds; zero if unknown
}

// Applier is an optional interface of a groups.Machine.
type Applier[C, R any] interface {
	// ApplyInPlace is called instead of Apply, and must have the same effect. result is nil if no caller on this member
	// needs it. The next command may be decoded into *cmd, so ApplyInPlace must leave it empty, but may keep the capacity
	// of its slices.
	ApplyInPlace(at Position, cmd *C, result *R)
}
