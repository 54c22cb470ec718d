// Package groupformat lets a state machine tell its group which releases can read its commands and snapshots.
package groupformat

import (
	"io"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// VersionChecker is implemented by state machines that can reach a state that earlier releases cannot read.
// Package groups detects it at run time, so each implementation asserts it at compile time.
type VersionChecker interface {
	// PeerVersionCheck returns the check for the members of the group, or nil if all versions are accepted. It is called
	// only on the first state machine, and must remain valid when that state machine is replaced.
	PeerVersionCheck() transport.VersionCheck

	// SnapshotDue returns a function that reports whether the state has become unreadable for earlier releases since the
	// latest snapshot. The group then stores a snapshot, on which a downgraded node fails instead of misreading the log.
	// Under a memory limit, a snapshot is also due after large deletions.
	// The result may be nil, and must remain valid like the result of PeerVersionCheck.
	SnapshotDue() func() bool

	// MaxReplayBytes returns a function that gives the size of the log above which a new member should fetch a snapshot
	// instead. The result must remain valid like the result of PeerVersionCheck.
	MaxReplayBytes() func() int64

	// SkipsLog reports whether this member accepts that snapshot. It must be false if the member may vote later.
	SkipsLog() bool

	// Peek returns the content of a snapshot for a caller that does not store it, so a snapshot that is due remains due.
	Peek() io.WriterTo

	// Formats returns the formats of the state machine. The result must remain valid like the result of PeerVersionCheck.
	Formats() Formats
}

// Formats tells a group which stored data earlier releases cannot read. Format zero is readable for all releases that have
// the state machine. The methods must not block, and are not called concurrently.
type Formats interface {
	// Latest returns the highest format that this release supports.
	Latest() uint8
	// OfCommand returns the format of an encoded command, and at least floor.
	OfCommand(command []byte, floor uint8) uint8
	// OfSnapshot returns the format of a snapshot, given up to eight of its first bytes.
	OfSnapshot(prefix []byte) uint8
	// SetGuarded reports whether the local log has a guard, which v0.7 and earlier releases refuse whatever its format.
	SetGuarded(bool)
}
