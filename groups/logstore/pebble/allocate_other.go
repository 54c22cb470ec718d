//go:build !linux

package pebble

import "github.com/cockroachdb/pebble/v2/vfs"

// preallocatedFile extends the file size in Preallocate on Linux. On other systems it has no effect.
type preallocatedFile struct{ vfs.File }
