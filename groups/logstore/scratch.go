package logstore

import "github.com/mosaik-go/mosaik/id"

// Scratcher is an optional interface of a durable [Store] that can hold temporary files. Without it, a backup keeps its
// states in memory, and fails if a group with parts closes before it is copied.
type Scratcher interface {
	// NewScratch returns an empty set of temporary files, which the caller must close. A backup can outlive the store, so
	// NewScratch and the writers of a Scratch must fail with [ErrClosed] once the store is closed.
	NewScratch() (Scratch, error)
}

// Scratch is a set of temporary files that belongs to no group. The store removes the files of an earlier process when it
// is opened. Open may be called concurrently; the other methods must not overlap with any call.
type Scratch interface {
	// Create starts writing a file of the given size in bytes. Create and the writer fail with [ErrNoSpace] instead of
	// using the store's reserve.
	Create(name id.ID, size int64) (ImageWriter, error)

	// KeepPart adds a part of a group under its hash, without copying it. The file stays readable after the group has
	// dropped the part. KeepPart fails with [ErrNoImage] if the group has no such part.
	KeepPart(group, hash id.ID) error

	// Open opens a committed file or a kept part, or fails with [ErrNoImage]. Open and the image's ReadAt fail with
	// [ErrCorrupt] instead of returning damaged data.
	Open(name id.ID) (Image, error)

	// Close removes all files. Their images must have been closed.
	Close() error
}
