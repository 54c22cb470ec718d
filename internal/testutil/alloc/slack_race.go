//go:build race

package alloc

// slack raises the limit under the race detector, where sync.Pool randomly drops items.
const slack = 2
