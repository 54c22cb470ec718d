package link

import "encoding/binary"

// minZeroCopySize is the size from which a byte slice is written in place. Smaller slices are copied into the same
// write as their frame header, because on TCP an extra write costs more than copying 64 KiB.
const minZeroCopySize = 66 << 10

// Source produces frames on demand. A [Writer] calls it when it is ready to write.
type Source interface {
	// Fill adds up to about [Writer.Quantum] bytes of frames and reports whether the source has more. It must not block.
	Fill(b *Batch) (more bool)
}

// Batch collects frames that are written together.
type Batch struct {
	buf         []byte
	last        int        // offset of the last frame in buf
	refs        []sliceRef // large slices that are written in place
	size        int        // total size of buf and refs, in bytes
	smallWrites int        // number of consecutive writes that used little of buf
}

// sliceRef is a slice that is written in place, between two parts of a batch's buffer.
type sliceRef struct {
	offset int // offset in Batch.buf
	bytes  []byte
}

// Frame adds a frame whose body encode appends to dst.
func (b *Batch) Frame(encode func(dst []byte) []byte) {
	b.last = len(b.buf)
	b.buf = encode(append(b.buf, 0, 0, 0, 0))
	size := len(b.buf) - b.last
	b.size += size
	binary.BigEndian.PutUint32(b.buf[b.last:], uint32(size-HeaderSize))
}

// Extend appends bytes to the body of the last frame. The caller must not modify them until they have been written.
func (b *Batch) Extend(bytes []byte) {
	if len(bytes) < minZeroCopySize {
		b.buf = append(b.buf, bytes...)
	} else {
		b.refs = append(b.refs, sliceRef{len(b.buf), bytes})
	}
	b.size += len(bytes)
	header := b.buf[b.last:]
	binary.BigEndian.PutUint32(header, binary.BigEndian.Uint32(header)+uint32(len(bytes)))
}

// addFrames adds encoded frames and returns an empty buffer for the caller to reuse.
func (b *Batch) addFrames(frames []byte) []byte {
	b.size += len(frames)
	if len(b.buf) > 0 {
		b.buf = append(b.buf, frames...)
		return frames[:0]
	}
	empty := b.buf
	b.buf = frames
	return empty
}

// writeTo passes the contents to write, in order, and empties the batch.
func (b *Batch) writeTo(write func([]byte) error) error {
	from := 0
	for _, r := range b.refs {
		if err := write(b.buf[from:r.offset]); err != nil {
			return err
		}
		if err := write(r.bytes); err != nil {
			return err
		}
		from = r.offset
	}
	err := write(b.buf[from:])
	b.reset()
	return err
}

// reset empties the batch. It releases a large buffer after shrinkAfterWrites consecutive small writes.
func (b *Batch) reset() {
	b.smallWrites++
	if len(b.buf) > cap(b.buf)/8 {
		b.smallWrites = 0
	}
	b.buf = b.buf[:0]
	if b.smallWrites > shrinkAfterWrites && cap(b.buf) > maxIdleBuffer {
		b.buf = nil
	}
	clear(b.refs)
	b.refs, b.size = b.refs[:0], 0
}
