//go:build !linux && !darwin

package local

// lock has no effect, because this system cannot lock a directory.
func lock(string) (unlock func()) { return func() {} }
