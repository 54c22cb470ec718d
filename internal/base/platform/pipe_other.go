//go:build !linux

package platform

import "syscall"

// ShrinkPipe has no effect on this system.
func ShrinkPipe(syscall.Conn) error { return nil }
