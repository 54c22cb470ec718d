//go:build !race

package alloc

// slack multiplies the allocation limit. It is larger under the race detector.
const slack = 1
