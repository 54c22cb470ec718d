// Package grouphealth tells collections whether and how quickly a member of a group can serve calls.
package grouphealth

import (
	"errors"
	"time"
)

// Delay describes how the network and the disks delay the calls that need a quorum.
type Delay struct {
	// RoundTrip is the estimated network time of a small call, or zero if it is unknown.
	RoundTrip time.Duration
	// Sync is the estimated time that a command waits for disks. It is zero on fast disks, and at most 5 s. A command may take
	// three times as long.
	Sync time.Duration
	// QuorumSync is the part of Sync that a command would also wait on any other member.
	QuorumSync time.Duration
	// Transferring reports that calls may be waiting for a slow link, on which the group's data advances.
	Transferring bool
}

// SkipReleased is a context key. With a value other than nil, a query fails instead of waiting while the member has no
// state to read, because it is replaying its store or has released the state to make room for a snapshot.
type SkipReleased struct{}

// SkipReplay is a context key. With a value other than nil, a weak query does not wait for the replay after a restart,
// and reads the state as far as it is replayed.
type SkipReplay struct{}

// ErrReleased is the error of a query with SkipReleased, and of a snapshot while the state is released.
var ErrReleased = errors.New("groups: this member has released its state to make room for a snapshot")

// UnsyncedNote is part of the note of a new member whose local reads have stopped waiting for the state of the group.
const UnsyncedNote = "local reads may miss existing data, because this new member has not synchronized with the group yet"
