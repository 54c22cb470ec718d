//go:build !linux

package pebble

import "github.com/cockroachdb/pebble/v2/vfs"

// unlinkForShrinking removes a file and frees its space at once.
func unlinkForShrinking(fs vfs.FS, path string) (reclaimTask, error) {
	return reclaimTask{}, fs.Remove(path)
}
