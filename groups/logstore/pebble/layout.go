package pebble

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// These are the layout versions of a store. The version is raised before the store first has the content that needs it, so that a
// program that cannot read that content rejects the store. It is never lowered.
const (
	plainLayout byte = 1
	// partsLayout marks a store in which a group may have parts.
	partsLayout byte = 2
	// filesLayout marks a store that may have entry files. Its groups may have parts too.
	filesLayout byte = 3
)

// loadLayout verifies the layout version of the database, or writes it if the database is new.
func (s *store) loadLayout() error {
	v, err := s.get(versionKey)
	switch {
	case err != nil:
		return err
	case v == nil:
		s.layout = plainLayout
		return s.db.Set(versionKey, []byte{plainLayout}, pebble.Sync)
	case len(v) != 1 || v[0] < plainLayout || v[0] > filesLayout:
		return fmt.Errorf("the store has layout version %x, but this program supports only versions %d to %d", v, plainLayout, filesLayout)
	}
	s.layout = v[0]
	return nil
}

// raiseLayout adds a version to b, unless the store already has that version or a higher one.
func (s *store) raiseLayout(b *pebble.Batch, version byte) error {
	if version <= s.layout {
		return nil
	}
	s.layout = version
	return b.Set(versionKey, []byte{version}, nil)
}
