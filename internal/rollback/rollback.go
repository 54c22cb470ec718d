// Package rollback lets package groups notify the state machine of a collection that it starts from a backup.
package rollback

import "time"

// Backup describes the backup from which a group starts.
type Backup struct {
	// Taken is the wall-clock time of the backup.
	Taken time.Time
	// GroupTime is the group's time at the backup. It is zero if it is unknown.
	GroupTime time.Time
}

// Handler is an optional interface of a state machine.
type Handler interface {
	// RolledBack is called on the bootstrapping member once the state machine holds the backup. The other members receive the
	// resulting state as a snapshot, so the method need not be deterministic. It is not called for the final state of a
	// predecessor, which has lost no commands.
	RolledBack(Backup)
}
