//go:build !windows

package platform

import (
	"errors"
	"os"
	"syscall"
)

var (
	connRefused = []error{syscall.ECONNREFUSED}
	unreachable = []error{syscall.ENETUNREACH, syscall.EHOSTUNREACH}
	brokenPipe  = []error{syscall.EPIPE}
	readOnlyFS  = []error{syscall.EROFS}
	overQuota   = []error{syscall.EDQUOT}
	truncated   []error
	inUse       []error
)

func open(name string) (*os.File, error) { return os.Open(name) }

func rename(from, to string) error { return os.Rename(from, to) }

// syncDir is a variable for tests.
var syncDir = func(dir string) error {
	f, err := os.Open(dir)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if isAny(err, []error{errors.ErrUnsupported, syscall.EINVAL, os.ErrPermission}) {
		return nil
	}
	return err
}

// EnableANSI prepares a terminal for ANSI escape sequences and reports whether it supports them.
func EnableANSI(*os.File) bool { return true }
