//go:build !linux

package local

// sharesBootTime returns true, because only Linux has time namespaces.
func sharesBootTime(int) bool { return true }
