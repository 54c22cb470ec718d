package logstore

import (
	"io"

	"github.com/mosaik-go/mosaik/id"
)

// Archive is an optional interface of a durable [Store] that keeps plain files for the operator. A group saves its state there
// before a merge drops acknowledged writes. Only the operator deletes these files, also after the group was deleted. A store that
// wraps another one must forward this interface, or its groups save no copies.
type Archive interface {
	// ListArchive returns the paths of a group's files, in any order.
	ListArchive(group id.ID) (paths []string, err error)

	// AddToArchive calls write with the content of a new file, and blocks until the file is safe. It replaces the group's file with
	// the same name, and leaves no partial file. It fails with [ErrNoSpace] instead of using the store's reserve of free space.
	AddToArchive(group id.ID, name string, write func(io.Writer) error) (path string, err error)
}

// TemporaryArchive is an optional extension of [Archive] for files that a group deletes itself. With it, a member saves its state before
// every merge that it loses, and deletes the file once its log has the winner's state. Without it, a merge that drops nothing
// loses the member's writes if the winner is lost before the member has caught up.
type TemporaryArchive interface {
	Archive

	// AddTemporaryFile is like AddToArchive, except that a small file may use the store's reserve of free space.
	AddTemporaryFile(group id.ID, name string, write func(io.Writer) error) (path string, err error)

	// RemoveFromArchive deletes a file that AddTemporaryFile has written. It succeeds if the file does not exist. The deletion need not
	// survive a crash.
	RemoveFromArchive(group id.ID, name string) error
}
