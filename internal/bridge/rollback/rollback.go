// Package rollback lets package groups notify the state machine of a collection that it starts from a backup.
package rollback

import (
	"io"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// Reader marks a backup for which the [Handler] is called. A backup from another reader keeps its leases, which the released
// calls promise.
type Reader struct {
	io.Reader
	// Size is the size of the group's file in bytes, or zero if it is unknown.
	Size int64
}

// Backup describes the backup from which a group starts.
type Backup struct {
	// Taken is the wall-clock time of the backup.
	Taken time.Time
	// GroupTime is the group's time at the backup. It is zero if it is unknown.
	GroupTime time.Time
	// KeepExpired asks the state machine to keep the data that has expired since GroupTime.
	KeepExpired bool
}

// Restored describes a backup that bridge.Groups.Restore has written into a store.
type Restored struct {
	Group id.ID     // the group id in the backup
	Index uint64    // index of the last command
	Taken time.Time // wall-clock time of the backup
}

// Handler is an optional interface of a state machine.
type Handler interface {
	// RolledBack is called on the bootstrapping member once the state machine holds the backup. The other members receive the
	// resulting state as a snapshot, so the method need not be deterministic. It is called only for a [Reader].
	RolledBack(Backup)
}
