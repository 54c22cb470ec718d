//go:build !linux

package netlab

// Private reports false, because this system has no network namespaces.
func Private() bool { return false }

// Main calls run in this process and returns its result.
func Main(run func() int) int { return run() }
