// Package storerestore lets the mosaik command write the backup of one group into a store under any group id.
package storerestore

import (
	"context"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// Info describes a restored backup.
type Info struct {
	Group id.ID     // the group id in the backup
	Index uint64    // index of the last command
	Taken time.Time // wall-clock time of the backup
}

// Group is like groups.RestoreAll for the file of one group, which it reads from r. If group is zero, it uses the group id in
// the backup. The leases in the backup of a collection stay valid unless r is a rollback.Reader.
//
// Package groups sets this variable when it is initialized.
var Group func(ctx context.Context, store logstore.Store, group id.ID, r io.Reader) (Info, error)
