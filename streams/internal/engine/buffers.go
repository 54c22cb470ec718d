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

// itemBuffer holds encoded items.
type itemBuffer struct {
	items  []byte
	pooled *[]byte // pooled buffer that contains items; nil if there is none
	owned  bool    // the memory holds one item and has no other user; see [Source.Owned]
}

// copyItems copies items out of a frame. Unless owned is set, the copy may be in a pooled buffer, and should be released.
func copyItems(items []byte, owned bool) itemBuffer {
	class := bits.Len(uint(len(items)-1)) - minBufferBits
	if owned || class < 0 || class >= len(buffers) || len(items) < 1<<(minBufferBits-1) {
		return itemBuffer{items: bytes.Clone(items), owned: owned}
	}
	pooled, _ := buffers[class].Get().(*[]byte)
	if pooled == nil {
		b := make([]byte, 1<<(class+minBufferBits))
		pooled = &b
	}
	return itemBuffer{items: (*pooled)[:copy(*pooled, items)], pooled: pooled}
}

// release returns the buffer to its pool, if it has one.
func (b *itemBuffer) release() {
	if b.pooled != nil {
		buffers[bits.Len(uint(len(*b.pooled)))-1-minBufferBits].Put(b.pooled)
	}
}
