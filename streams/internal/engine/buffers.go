package engine

import (
	"bytes"
	"math/bits"
	"sync"
)

// Large batches of items are copied into pooled buffers, whose sizes are powers of two. These constants are the base 2
// logarithms of the smallest and largest size.
const (
	minBufferBits = 14
	maxBufferBits = 21
)

var buffers [maxBufferBits - minBufferBits + 1]sync.Pool

// copyItems copies items out of a frame. If the copy is in a pooled buffer, pooled is not nil and should be passed to
// releaseBuffer.
func copyItems(items []byte) (copied []byte, pooled *[]byte) {
	class := bits.Len(uint(len(items)-1)) - minBufferBits
	if class < 0 || class >= len(buffers) || len(items) < 1<<(minBufferBits-1) {
		return bytes.Clone(items), nil
	}
	pooled, _ = buffers[class].Get().(*[]byte)
	if pooled == nil {
		b := make([]byte, 1<<(class+minBufferBits))
		pooled = &b
	}
	return (*pooled)[:copy(*pooled, items)], pooled
}

// releaseBuffer returns a buffer from copyItems to its pool. It accepts nil.
func releaseBuffer(pooled *[]byte) {
	if pooled != nil {
		buffers[bits.Len(uint(len(*pooled)))-1-minBufferBits].Put(pooled)
	}
}
