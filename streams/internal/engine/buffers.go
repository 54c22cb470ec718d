package engine

import (
	"bytes"
	"math/bits"
	"sync"
)

// Large batches of items are copied into pooled buffers, whose sizes are powers of two. These constants are the base 2
// logarithms of the smallest and largest size.
const (
	smallestBuffer = 14
	largestBuffer  = 21
)

var buffers [largestBuffer - smallestBuffer + 1]sync.Pool

// copyItems copies items out of a frame. If the copy is in a pooled buffer, pooled is not nil and should be passed to
// releaseBuffer.
func pack(items []byte) (copied []byte, pooled *[]byte) {
	class := bits.Len(uint(len(items)-1)) - smallestBuffer
	if class < 0 || class >= len(buffers) || len(items) < 1<<(smallestBuffer-1) {
		return bytes.Clone(items), nil
	}
	pooled, _ = buffers[class].Get().(*[]byte)
	if pooled == nil {
		b := make([]byte, 1<<(class+smallestBuffer))
		pooled = &b
	}
	return (*pooled)[:copy(*pooled, items)], pooled
}

// releaseBuffer returns a buffer from copyItems to its pool. It accepts nil.
func giveBack(pooled *[]byte) {
	if pooled != nil {
		buffers[bits.Len(uint(len(*pooled)))-1-smallestBuffer].Put(pooled)
	}
}
