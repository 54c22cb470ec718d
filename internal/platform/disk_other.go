//go:build !linux

package platform

// EvictFile has no effect on this system.
func EvictFile(uintptr) {}
