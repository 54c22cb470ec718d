//go:build !windows

package filelock

import (
	"errors"
	"os"
	"syscall"
)

func isLockedByOther(f *os.File) bool {
	return errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}
