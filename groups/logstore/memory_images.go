package logstore

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
)

// memoryImages implements Images in memory.
type memoryImages struct {
	mu sync.Mutex
	// images holds the committed images by index. It is guarded by mu.
	images map[uint64]*memoryImage
}

// imageBlockSize is the size in bytes of the blocks in which images are stored.
const imageBlockSize = 1 << 20

// memoryImage is an image that is immutable once it is committed. All blocks except the last are full.
type memoryImage struct {
	blocks [][]byte
	size   int64
	meta   []byte
}

func (mi *memoryImages) Create(index uint64) (ImageWriter, error) {
	return &memoryImageWriter{store: mi, index: index, image: new(memoryImage)}, nil
}

func (mi *memoryImages) Open(index uint64) (Image, error) {
	mi.mu.Lock()
	defer mi.mu.Unlock()
	if m := mi.images[index]; m != nil {
		return m, nil
	}
	return nil, fmt.Errorf("%w: index %d", ErrNoImage, index)
}

func (mi *memoryImages) List() ([]uint64, error) {
	mi.mu.Lock()
	defer mi.mu.Unlock()
	return slices.Sorted(maps.Keys(mi.images)), nil
}

func (mi *memoryImages) Drop(index uint64) error {
	mi.mu.Lock()
	defer mi.mu.Unlock()
	delete(mi.images, index)
	return nil
}

func (mi *memoryImages) Lasting() bool { return false }

type memoryImageWriter struct {
	store *memoryImages
	index uint64
	// image is the image that is being written. It is nil after Commit or Abort.
	image *memoryImage
}

func (w *memoryImageWriter) Write(p []byte) (int, error) {
	m := w.image
	if m == nil {
		return 0, io.ErrClosedPipe
	}
	n := len(p)
	for len(p) > 0 {
		last := len(m.blocks) - 1
		if last < 0 || len(m.blocks[last]) == imageBlockSize {
			m.blocks = append(m.blocks, nil)
			last++
		}
		b := m.blocks[last]
		part := p[:min(len(p), imageBlockSize-len(b))]
		if last > 0 && b == nil {
			// Only the first block grows gradually. Small images stay small, and large images are not copied.
			b = make([]byte, 0, imageBlockSize)
		}
		m.blocks[last] = append(b, part...)
		p = p[len(part):]
	}
	m.size += int64(n)
	return n, nil
}

func (w *memoryImageWriter) Commit(meta []byte) error {
	if w.image == nil {
		return io.ErrClosedPipe
	}
	w.image.meta = slices.Clone(meta)
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	if w.store.images == nil {
		w.store.images = make(map[uint64]*memoryImage)
	}
	w.store.images[w.index] = w.image
	w.image = nil
	return nil
}

func (w *memoryImageWriter) Abort() { w.image = nil }

func (m *memoryImage) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 {
		return 0, fmt.Errorf("logstore: negative image offset %d", off)
	}
	n := 0
	for n < len(p) && off < m.size {
		k := copy(p[n:], m.blocks[off/imageBlockSize][off%imageBlockSize:])
		n += k
		off += int64(k)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (m *memoryImage) Size() int64  { return m.size }
func (m *memoryImage) Meta() []byte { return m.meta }
func (m *memoryImage) Close() error { return nil }
