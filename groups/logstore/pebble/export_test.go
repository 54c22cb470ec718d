package pebble

import (
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// ErrLockHeld is the system's error for a lock that another process holds.
const ErrLockHeld = errLockHeld

// WithFS replaces the file system.
func WithFS(fs vfs.FS) Option { return func(c *config) { c.fs = fs } }

// WithTail sets how many bytes of entries each log caches in memory.
func WithTail(n int) Option { return func(c *config) { c.maxTailBytes = n } }

// WithSlow sets the duration of a commit that is logged as slow.
func WithSlow(d time.Duration) Option { return func(c *config) { c.slowThreshold = d } }

// WithMemTable sets the number of bytes after which Pebble flushes a table.
func WithMemTable(n int) Option { return func(c *config) { c.memTableSize = n } }

// WithFileWait sets how long the store waits for a file descriptor.
func WithFileWait(d time.Duration) Option { return func(c *config) { c.fdTimeout = d } }

// WithEntryFiles sets the size from which an entry's data goes to a file, and the size from which a group starts a new file.
func WithEntryFiles(entryBytes int, fileBytes int64) Option {
	return func(c *config) { c.minFileEntryBytes, c.entryFileBytes = entryBytes, fileBytes }
}

// Layout returns the layout version of a store.
func Layout(s logstore.Store) ([]byte, error) { return s.(*store).get(versionKey) }

// CompactedIndex returns the index up to which the database has compacted the log of a group.
func CompactedIndex(s logstore.Store, group id.ID) (uint64, error) {
	v, err := s.(*store).get(fieldKey(group, baseField))
	if err != nil || v == nil {
		return 0, err
	}
	base, err := decodeBase(v)
	return base.GetIndex(), err
}

// OpenImage opens an image of a store that is not open.
func OpenImage(fs vfs.FS, dir string, group id.ID, index uint64) (logstore.Image, error) {
	return newImages(&store{fs: fs, dir: dir}, group).Open(index)
}

// MeasureSpace returns a new measurement of the space of a store.
func MeasureSpace(s logstore.Store) logstore.Space {
	s.(*store).space.measure()
	return s.(*store).Space()
}

// PendingPurges returns the number of purge requests in a store.
func PendingPurges(s logstore.Store) (int, error) {
	requests, _, err := s.(*store).pendingPurges()
	return len(requests), err
}

// CompactAll moves the contents of a store to the last level, where an idle database does not rewrite them.
func CompactAll(ctx context.Context, s logstore.Store) error {
	return s.(*store).db.Compact(ctx, []byte{0}, []byte{0xff}, false)
}
