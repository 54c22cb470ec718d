//go:build !linux

package platform

// ClockSynchronized returns false, because only Linux reports whether the clock is synchronized.
func ClockSynchronized() bool { return false }
