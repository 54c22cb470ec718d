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

// DiskSpace returns the available and the total bytes of the file system of an open file. Both are zero if they are unknown, and on
// systems other than Linux.
func DiskSpace(fd uintptr) (free, total uint64) {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(fd), &fs); err != nil {
		return 0, 0
	}
	return fs.Bavail * uint64(fs.Frsize), fs.Blocks * uint64(fs.Frsize)
}

// PunchHole frees the disk space of a range of an open file. It has no effect if the file system cannot do that, and on systems
// other than Linux.
func PunchHole(fd uintptr, offset, size int64) {
	_ = unix.Fallocate(int(fd), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, size)
}

// OnTmpfs reports whether path is on a tmpfs. It returns false if that is unknown, and on systems other than Linux.
func OnTmpfs(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && fs.Type == unix.TMPFS_MAGIC
}
