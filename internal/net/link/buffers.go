package link

import (
	"math/bits"
	"sync"
)

// bufferPool holds read buffers, so that a link does not allocate a buffer for each large frame. Buffer sizes are
// powers of two, starting at maxReadBuffer.
type bufferPool [8]sync.Pool

// readBuffers is shared by all readers. The garbage collector frees unused buffers.
var readBuffers bufferPool

// class returns the index of the pool for buffers of at least size bytes, or false if there is no such pool.
func (p *bufferPool) class(size int) (int, bool) {
	c := bits.Len(uint(size-1)) - bits.Len(maxReadBuffer-1)
	return c, c >= 0 && c < len(p)
}

// get returns a buffer of at least size bytes. Its content is undefined.
func (p *bufferPool) get(size int) *[]byte {
	c, pooled := p.class(size)
	if pooled {
		if b, ok := p[c].Get().(*[]byte); ok {
			return b
		}
		size = maxReadBuffer << c
	}
	b := make([]byte, size)
	return &b
}

// put returns a buffer to the pool.
func (p *bufferPool) put(b *[]byte) {
	if c, ok := p.class(len(*b)); ok && len(*b) == maxReadBuffer<<c {
		p[c].Put(b)
	}
}
