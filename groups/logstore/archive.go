package logstore

import (
	"io"

	"github.com/mosaik-go/mosaik/id"
)

// Archive is an optional interface of a durable [Store] that keeps plain files for the operator. A group saves its state there
// before a merge drops acknowledged writes. Only the operator deletes the files, also after the group was deleted. A store that
// wraps another one must forward this interface, or its groups save no copies.
type Archive interface {
	// ListArchive returns the paths of a group's files, in any order.
	ListArchive(group id.ID) (paths []string, err error)

	// AddToArchive calls write with the content of a new file, and blocks until the file is safe. It replaces the group's file with
	// the same name, and leaves no partial file. It fails with [ErrNoSpace] instead of using the store's reserve of free space.
	AddToArchive(group id.ID, name string, write func(io.Writer) error) (path string, err error)
}
