package pebble

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// These are the layout versions of a store. A store has the lowest version that describes its contents, so that an
// earlier release opens it whenever it can, and otherwise rejects it.
const (
	plainLayout byte = 1
	// partsLayout marks a store in which a group has parts.
	partsLayout byte = 2
	// filesLayout marks a store with entry files. Its groups may have parts too.
	filesLayout byte = 3
)

// layout tracks the layout version of a store. Once the store is open, only the writer goroutine uses it.
type layout struct {
	// stored is the version in the database.
	stored byte
	// withoutFiles is the version while the store has no entry files.
	withoutFiles byte
}

// loadLayout verifies the layout version of the database, or writes it if the database is new.
func (s *store) loadLayout() error {
	v, err := s.get(versionKey)
	switch {
	case err != nil:
		return err
	case v == nil:
		s.layout = layout{plainLayout, plainLayout}
		return s.db.Set(versionKey, []byte{plainLayout}, pebble.Sync)
	case len(v) != 1 || v[0] < plainLayout || v[0] > filesLayout:
		return fmt.Errorf("the store has layout version %x, but this program supports only versions %d to %d", v, plainLayout, filesLayout)
	}
	s.layout = layout{v[0], v[0]}
	if v[0] == filesLayout {
		s.layout.withoutFiles = plainLayout
		withParts, err := listDir(s.fs, s.fs.PathJoin(s.dir, partsDir))
		if len(withParts) > 0 {
			s.layout.withoutFiles = partsLayout
		}
		return err
	}
	return nil
}

// update adds the version to b if it changes with that batch.
func (l *layout) update(b *pebble.Batch, hasFiles bool) error {
	version := l.withoutFiles
	if hasFiles {
		version = filesLayout
	}
	if version == l.stored {
		return nil
	}
	l.stored = version
	return b.Set(versionKey, []byte{version}, nil)
}
