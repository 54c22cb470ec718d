package pebble

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"
	"github.com/cockroachdb/pebble/v2/wal"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// Pebble verifies the contents of its files, but not that all files are present. Without the marker that names its
// manifest, it creates a new database. Without a write-ahead log (WAL), it silently loses writes. It reads a manifest
// only up to the first damaged record, and then deletes the tables that later records added.
//
// An inventory of the WALs detects these losses. It is stored as a marker, the mechanism that Pebble uses for its
// manifest: an empty file with the value in its name.

// inventory records which WALs exist.
type inventory struct {
	mu     sync.Mutex // guards all following fields
	marker *atomicfs.Marker
	// removed is the highest number of a WAL that was removed after it was flushed to tables, or zero if there is none.
	removed uint64
	// present holds the numbers of the remaining WALs in ascending order.
	present []uint64
}

const inventoryMarker = "logs"

// openInventory reads the inventory of a directory.
func openInventory(fs vfs.FS, dir string) (*inventory, error) {
	marker, value, err := atomicfs.LocateMarker(fs, dir, inventoryMarker)
	if err != nil {
		return nil, err
	}
	v := &inventory{marker: marker}
	_ = marker.RemoveObsolete() // Interrupted moves leave obsolete markers, which are harmless.
	if err := v.parse(value); err != nil {
		marker.Close()
		return nil, err
	}
	return v, nil
}

func (inv *inventory) parse(value string) error {
	if value == "" {
		return nil // The directory is new.
	}
	for i, part := range strings.Split(value, "-") {
		n, err := strconv.ParseUint(part, 10, 64)
		switch {
		case err != nil:
			return fmt.Errorf("%w: marker %s: %v", logstore.ErrCorrupt, inventoryMarker, err)
		case i == 0:
			inv.removed = n
		default:
			inv.present = append(inv.present, n)
		}
	}
	return nil
}

// save writes the inventory and blocks until it is on disk. The caller must hold inv.mu.
func (inv *inventory) save() (err error) {
	b := strconv.AppendUint(nil, inv.removed, 10)
	for _, n := range inv.present {
		b = strconv.AppendUint(append(b, '-'), n, 10)
	}
	if p := panics.Catch(func() { err = inv.marker.Move(string(b)) }); p != nil { // A marker panics if a sync fails.
		return fmt.Errorf("marker %s: %v", inventoryMarker, p.Value)
	}
	return err
}

// recordCreated records a new WAL. Its directory must already be synced.
func (inv *inventory) recordCreated(number uint64) error {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	inv.present = append(inv.present, number)
	return inv.save()
}

// recordRemoval records that a WAL is about to be removed or recycled. It ignores other files.
func (inv *inventory) recordRemoval(name string) error {
	num, _, ok := wal.ParseLogFilename(name)
	if !ok {
		return nil
	}
	inv.mu.Lock()
	defer inv.mu.Unlock()
	inv.removed = max(inv.removed, uint64(num))
	inv.present = slices.DeleteFunc(inv.present, func(n uint64) bool { return n == uint64(num) })
	return inv.save()
}

func (inv *inventory) close() error { return inv.marker.Close() }

// check fails with [logstore.ErrCorrupt] if database files are missing, or if the manifest has lost records that are
// needed.
func (inv *inventory) check(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	db, err := pebble.Peek(dir, fs)
	if err != nil {
		return err
	}
	if !db.Exists {
		for _, n := range names {
			// Pebble writes the manifest and its marker before any of these files.
			if _, _, log := wal.ParseLogFilename(n); log || strings.HasSuffix(n, ".sst") || strings.HasPrefix(n, "OPTIONS-") || n == imagesDir || n == entriesDir {
				return fmt.Errorf("%w: marker.manifest is missing, but %s exists", logstore.ErrCorrupt, n)
			}
		}
		return nil
	}
	needed, err := minUnflushedWAL(fs, db.ManifestFilename)
	if err != nil {
		return err
	}
	if inv.removed >= needed && inv.removed > 0 {
		return fmt.Errorf("%w: %s: its last records cannot be read", logstore.ErrCorrupt, fs.PathBase(db.ManifestFilename))
	}
	for _, n := range inv.present {
		name := fmt.Sprintf("%06d.log", n)
		if n >= needed && !slices.Contains(names, name) {
			return fmt.Errorf("%w: %s is missing", logstore.ErrCorrupt, name)
		}
	}
	return nil
}

// These are the tags of the fields that come first in a manifest record. The comparer is a string, and the WAL number
// is a varint.
const (
	manifestComparer = 1
	manifestLog      = 2
)

// minUnflushedWAL returns the lowest number of a WAL that has not been flushed to tables, according to the readable
// part of the manifest.
func minUnflushedWAL(fs vfs.FS, manifest string) (needed uint64, err error) {
	f, err := fs.Open(manifest)
	if errors.Is(err, os.ErrNotExist) {
		return 0, fmt.Errorf("%w: %s is missing", logstore.ErrCorrupt, fs.PathBase(manifest))
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	records := record.NewReader(f, 0)
	for n := 0; ; n++ {
		r, err := records.Next()
		var b []byte
		if err == nil {
			b, err = io.ReadAll(r)
		}
		switch {
		case (err == io.EOF || record.IsInvalidRecord(err)) && n > 0:
			return needed, nil // Pebble also stops here, because this may be a torn write.
		case err == io.EOF || record.IsInvalidRecord(err):
			return 0, fmt.Errorf("%w: %s cannot be read", logstore.ErrCorrupt, fs.PathBase(manifest))
		case err != nil:
			return 0, err
		}
		if log := recordWALNumber(b); log != 0 {
			needed = log
		}
	}
}

// recordWALNumber returns the WAL number in a manifest record, or zero if the record has none.
func recordWALNumber(b []byte) uint64 {
	next := func() uint64 {
		v, n := binary.Uvarint(b)
		b = b[max(n, 0):]
		return v
	}
	field := next()
	if field == manifestComparer {
		b = b[min(next(), uint64(len(b))):]
		field = next()
	}
	if field != manifestLog {
		return 0
	}
	return next()
}

// classifyOpenError wraps an error from opening the database in [logstore.ErrCorrupt]. System errors other than ENOENT
// are returned unchanged, because their cause is the device or the process rather than the contents of the files.
func classifyOpenError(err error) error {
	var errno syscall.Errno
	if err == nil || errors.Is(err, logstore.ErrCorrupt) || errors.As(err, &errno) && errno != syscall.ENOENT {
		return err
	}
	return fmt.Errorf("%w: %w", logstore.ErrCorrupt, err)
}
