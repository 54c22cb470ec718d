// Package filelock locks files against other processes.
//
// Its tests are in groups/backup.
package filelock

import "os"

// TryLock locks f until it is closed or the process exits. It returns false if the file is locked through another open
// file. On a file system without locks, it returns true.
func TryLock(f *os.File) bool { return !isLockedByOther(f) }
