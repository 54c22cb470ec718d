//go:build !windows

package pebble

import "syscall"

// errLockHeld is the error for a lock that another process holds.
const errLockHeld = syscall.EAGAIN
