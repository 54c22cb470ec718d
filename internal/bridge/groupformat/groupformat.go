// Package groupformat lets a state machine tell its group the format of its commands, and when snapshots are worthwhile.
package groupformat

import (
	"errors"
	"io"
)

// LargeValues is the format of the commands that store large values. The releases before v0.15 skip such commands.
const LargeValues = 9

// ErrRefusedMember is the cause of the groups.ErrNotApplied for a command with the format LargeValues, while a member runs
// a release that this node refuses.
var ErrRefusedMember = errors.New("a member runs a release that cannot store values above 1 MiB or job results above 256 KiB")

// Machine is implemented by the state machines of collections. Package groups detects it at run time, so each implementation
// asserts it at compile time. SnapshotDue, MaxReplayBytes and Formats are called only on the first state machine, and their
// results must remain valid when that state machine is replaced.
type Machine interface {
	// SnapshotDue returns a function that reports whether the group should store a snapshot, however short its log is.
	SnapshotDue() func() bool

	// MaxReplayBytes returns a function that gives the size of the log above which a new member should fetch a snapshot
	// instead.
	MaxReplayBytes() func() int64

	// SkipsLog reports whether this member accepts that snapshot. It must be false if the member may vote later.
	SkipsLog() bool

	// Peek returns the content of a snapshot for a caller that does not store it, so a snapshot that is due remains due.
	Peek() io.WriterTo

	// Format returns the format of the current state.
	Format() uint8

	// Formats returns the formats of the state machine.
	Formats() Formats
}

// Formats tells a group which format guard its log needs. Format zero needs none. The methods must not block, and must
// be safe for concurrent use.
type Formats interface {
	// Latest returns the highest format that this release supports.
	Latest() uint8
	// OfCommand returns the format of an encoded command, and at least floor.
	OfCommand(command []byte, floor uint8) uint8
}
