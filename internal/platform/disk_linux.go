package platform

import "golang.org/x/sys/unix"

// EvictFile asks the kernel to drop the synced pages of an open file from its cache, so that the next reads reach the
// device. It ignores an invalid descriptor, and has no effect on systems other than Linux.
func EvictFile(fd uintptr) { _ = unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) }

// Inodes returns the numbers of free and of all inodes in the file system of path. total is zero if the file system has no
// limit, if the numbers are unknown, and on systems other than Linux.
func Inodes(path string) (free, total uint64) {
	var fs unix.Statfs_t
	if err := unix.Statfs(path, &fs); err != nil {
		return 0, 0
	}
	return fs.Ffree, fs.Files
}
