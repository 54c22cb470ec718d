package rollback

import (
	"context"
	"io"
	"time"
)

// Retention determines how the restore of a [Reader] into a store treats the data that has expired since the backup.
type Retention struct {
	// Keep is stored with the backup, and becomes [Backup.KeepExpired].
	Keep bool
	// Inspect is called for one group at a time before the restore takes effect, unless it is nil.
	Inspect func(Group)
}

// Group is a group in a backup that is not verified yet.
type Group struct {
	Name string
	// Time is the latest group time in the backup, or else the wall-clock time of the backup.
	Time time.Time
	// Size is about the number of bytes that a member reads into memory. It is zero if it is unknown, as for a group with parts.
	Size int64
	// State is the snapshot of the state machine. It is nil if the state depends on commands that follow the snapshot.
	State io.Reader
}

type retentionKey struct{}

// WithRetention returns a context whose restores use r.
func WithRetention(ctx context.Context, r Retention) context.Context {
	return context.WithValue(ctx, retentionKey{}, r)
}

// RetentionOf returns the Retention of a context, or the zero value.
func RetentionOf(ctx context.Context) Retention {
	r, _ := ctx.Value(retentionKey{}).(Retention)
	return r
}
