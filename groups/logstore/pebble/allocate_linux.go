package pebble

import (
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// preallocatedFile is a file whose Preallocate also extends the file size. Pebble preallocates each new write-ahead log
// but lets its size grow with each write, and on ext4 a sync that must also persist a new size takes 20 to 25% longer.
// Preallocated space reads as zeros, which terminate a write-ahead log just like the end of the file.
type preallocatedFile struct{ vfs.File }

func (f preallocatedFile) Preallocate(off, length int64) error {
	return ignoringEINTR(func() error { return syscall.Fallocate(int(f.Fd()), 0, off, length) })()
}
