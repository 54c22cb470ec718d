//go:build race

package alloc

// With the race detector a sync.Pool drops some of what it has, so that more is allocated.
const slack = 2
