//go:build !race

package alloc

const slack = 1
