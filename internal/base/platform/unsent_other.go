//go:build !linux && !darwin

package platform

import "syscall"

// LimitUnsent has no effect on this system.
func LimitUnsent(syscall.Conn, int) error { return nil }
