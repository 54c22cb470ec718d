//go:build !linux

package platform

// EvictFile has no effect on this system.
func EvictFile(uintptr) {}

// Inodes returns zeros, because the numbers are unknown on this system.
func Inodes(string) (free, total uint64) { return 0, 0 }

// DiskSpace returns zeros, because the sizes are unknown on this system.
func DiskSpace(uintptr) (free, total uint64) { return 0, 0 }

// PunchHole has no effect on this system.
func PunchHole(uintptr, int64, int64) {}

// OnTmpfs returns false, because the type of a file system is unknown on this system.
func OnTmpfs(string) bool { return false }
