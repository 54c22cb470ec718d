package logstore

import (
	"errors"
	"io"
)

// ErrNoImage is returned by [Images].Open if there is no image with the requested index.
var ErrNoImage = errors.New("logstore: no such image")

// Images stores the snapshot images of one group. An image is the group's state at a log position, and is opaque to the
// store. Images is safe for concurrent use, including concurrently with its [Log].
type Images interface {
	// Create starts writing an image. index is a Raft index or any other identifier. The image is invisible until it is
	// committed, and then replaces any image with the same index. An uncommitted image is discarded when the process
	// exits.
	Create(index uint64) (ImageWriter, error)

	// Open opens the image with the given index, or fails with [ErrNoImage]. It fails with [ErrCorrupt] if the image is
	// known to be damaged; the group then tries to start without it. An open image stays readable until it is closed,
	// even if it is dropped.
	Open(index uint64) (Image, error)

	// List returns the indices of all committed images in ascending order.
	List() ([]uint64, error)

	// Drop removes the image with the given index, if it exists.
	Drop(index uint64) error

	// Lasting reports whether committed images survive a restart of the process. If they do, the group stores a
	// snapshot from another member as an image before it replaces the log, and compacts only entries that an image
	// covers.
	Lasting() bool
}

// ImageWriter writes one image. The caller must call Commit or Abort. After that, further calls fail or have no effect.
type ImageWriter interface {
	// Write appends to the image. It does not retain p.
	io.Writer

	// Commit makes the image visible, together with the metadata that [Image.Meta] returns. It blocks until the image
	// is as durable as the store can make it.
	Commit(meta []byte) error

	// Abort discards the image.
	Abort()
}

// Image is a committed image that is open for reading. ReadAt may be called concurrently.
type Image interface {
	io.ReaderAt
	// Size returns the size of the image in bytes.
	Size() int64
	// Meta returns the metadata that was passed to Commit. The caller must not modify it.
	Meta() []byte
	Close() error
}
