package logstore

import (
	"errors"

	"github.com/mosaik-go/mosaik/id"
)

// ErrNoSpace reports that an image or a part could not be written because the disk has no space. The store has not
// failed, and the write can be repeated.
var ErrNoSpace = errors.New("logstore: the disk has no space")

// Space describes the disk of a store.
type Space struct {
	// Dir is the directory of the store.
	Dir string
	// Size is the size of the file system, and Free the space that the store can still use, in bytes. Both are zero if
	// they are unknown.
	Size, Free int64
	// Reserve is the free space in bytes that the store needs to keep working.
	Reserve int64
	// Full is true while the free space is below Reserve, or while Shortage is set. Groups then reject commands that add data.
	Full bool
	// Shortage describes a limit other than Reserve that the store has reached, such as a quota. It is otherwise empty.
	Shortage string
}

// SpaceReporter is an optional interface of a durable [Store] that monitors the free space on its disk.
type SpaceReporter interface {
	// Space returns the latest measurement. It is called for each command, and must not block.
	Space() Space
}

// Purger is an optional interface of a [Log] whose files can retain the data of compacted entries.
type Purger interface {
	// Purge announces that the entries up to and including upTo will be compacted, and that their data must then be
	// removed from all files of the store. The store does that in the background. A further call replaces upTo.
	Purge(upTo uint64) error
}

// Verifier is an optional interface of a durable [Store] that keeps log entries in files which it can verify.
type Verifier interface {
	// VerifyLog reads the files of a group's log, which may be in use. For each damaged or missing file, it returns the
	// index of the last entry that cannot be read from that file. It calls pace with the size in bytes of each read, and
	// stops if pace returns an error.
	VerifyLog(group id.ID, pace func(bytes int) error) (damaged []uint64, err error)
}

// Evicter is an optional interface of an [Image] whose reads may be served from a cache. Groups use it to verify the data
// on the disk instead of a copy in memory.
type Evicter interface {
	// Evict removes the image from the cache where the system allows that, and reads its metadata again. It fails if the
	// metadata is damaged or unreadable. It must not be called concurrently with other methods of the image.
	Evict() error
}
