//go:build !windows

package ostest

import "syscall"

// ErrNoSpace is the system's error for a full disk.
const ErrNoSpace = syscall.ENOSPC

// ErrAddrInUse is the system's error for a port that another socket has bound.
const ErrAddrInUse = syscall.EADDRINUSE

func onWine() bool { return false }

func lacksPrivilege(error) bool { return false }
