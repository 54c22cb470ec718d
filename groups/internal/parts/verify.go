package parts

import (
	"maps"
	"slices"
)

// Verify reads each stored file once, and starts the repair of those that are damaged. It calls pace with the size in
// bytes of each file before it reads the file, and stops if pace returns an error.
func (t *Table) Verify(pace func(bytes int) error) error {
	if t.store == nil {
		return nil
	}
	t.mu.Lock()
	files := slices.Collect(maps.Values(t.files))
	t.mu.Unlock()
	for _, f := range files {
		t.mu.Lock()
		size, version, inUse := f.size, f.version, f.intact && f.refs > 0 && f.size >= 0
		t.mu.Unlock()
		if !inUse {
			continue
		}
		if err := pace(int(size)); err != nil {
			return err
		}
		if t.verify(f.hash) == nil {
			continue
		}
		t.mu.Lock()
		if f.version == version && f.refs > 0 && !t.stopped { // otherwise the file was removed or repaired in the meantime
			t.markDamagedLocked(f)
		}
		t.mu.Unlock()
	}
	return nil
}
