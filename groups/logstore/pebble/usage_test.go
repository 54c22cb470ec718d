package pebble_test

import (
	"io/fs"
	"path/filepath"
	"testing"
)

// diskUsage returns the total size of the files below dir whose names match pattern.
func diskUsage(t testing.TB, dir, pattern string) (n int64) {
	t.Helper()
	filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil
		}
		if matches, _ := filepath.Match(pattern, d.Name()); matches {
			if info, err := d.Info(); err == nil {
				n += info.Size()
			}
		}
		return nil
	})
	return n
}
