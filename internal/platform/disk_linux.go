package platform

import "golang.org/x/sys/unix"

// EvictFile asks the kernel to drop the synced pages of an open file from its cache, so that the next reads reach the
// device. It ignores an invalid descriptor, and has no effect on systems other than Linux.
func EvictFile(fd uintptr) { _ = unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) }
