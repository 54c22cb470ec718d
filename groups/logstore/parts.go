package logstore

import "github.com/mosaik-go/mosaik/id"

// PartImages is an optional interface of lasting [Images]. A durable store needs it for groups whose state machine is
// a groups.PartKeeper.
type PartImages interface {
	// Parts returns the parts of the group. It does not modify the store.
	Parts() Parts
}

// Parts stores the parts of one group. A part is an immutable image that is identified by the hash of its content, and
// that several snapshots can share. The group computes and verifies the hashes. Parts is safe for concurrent use.
type Parts interface {
	// Enable prepares the store for parts of the group, and must be called before Create. It blocks until the change is
	// safe. Releases that do not support parts must reject the store from then on, because they would lose the parts.
	Enable() error

	// Create starts writing a part. The part is invisible until it is committed, and then replaces any part with the
	// same hash. An uncommitted part is discarded when the process exits. The metadata is not stored.
	Create(hash id.ID) (ImageWriter, error)

	// Open opens a part, or fails with [ErrNoImage]. Open and the image's ReadAt fail with [ErrCorrupt] instead of
	// returning damaged data. The group opens a part for each read, so Open must not read the whole part.
	Open(hash id.ID) (Image, error)

	// List returns the hashes of all committed parts, in any order.
	List() ([]id.ID, error)

	// Drop removes the given parts, if they exist. Images that were dropped earlier must not reappear after a crash
	// without these parts.
	Drop(hashes ...id.ID) error

	// Disable removes all parts of the group and reverts Enable. It does nothing if Enable was never called.
	Disable() error
}
