package link

import (
	"encoding/binary"
	"slices"
)

// A fragment is a frame that carries a part of a larger frame, so that other frames can be sent between the parts. Its
// length has fragmentFlag set, and its body is:
//
//	id:4 size:4 data
//
// id identifies the larger frame, and size is the length of that frame's body. A fragment without data discards the
// earlier fragments with its id.
const (
	fragmentFlag       = 1 << 30
	fragmentHeaderSize = 8

	// partialFactor limits the total size of the incomplete frames of a link, as a multiple of its maximum frame size.
	// Only frames above MinQuantum are split, so it also limits their number.
	partialFactor = 4
)

// fragment adds a fragment. The caller must not modify data until it has been written.
func (b *Batch) fragment(id uint32, size int, data []byte) {
	b.Frame(func(dst []byte) []byte {
		return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(dst, id), uint32(size))
	})
	b.Extend(data)
	b.buf[b.last] |= fragmentFlag >> 24
}

// splitFrame describes a frame while it is partly sent, and is zero otherwise.
type splitFrame struct {
	id         uint32
	size, sent int
}

// canSplitLocked reports whether the peer has room for another incomplete frame of size bytes.
func (w *Writer) canSplitLocked(size int) bool {
	return w.splitBytes+size <= partialFactor*w.cfg.MaxFrame
}

// beginSplitLocked reserves room at the peer for a frame of size bytes.
func (w *Writer) beginSplitLocked(size int) splitFrame {
	w.lastSplitID++
	w.splitBytes += size
	return splitFrame{id: w.lastSplitID, size: size}
}

// endSplitLocked releases the room of a frame. If the frame is incomplete, it makes the peer discard the fragments.
func (w *Writer) endSplitLocked(out *Batch, s *splitFrame) {
	if s.sent < s.size {
		out.fragment(s.id, s.size, nil)
	}
	w.splitBytes -= s.size
	*s = splitFrame{}
}

// assembler joins fragments.
type assembler struct {
	maxFrame int
	progress func(prefix []byte)
	partial  map[uint32]*partialFrame
	reserved int // total of the declared sizes in partial
}

type partialFrame struct {
	size int
	body []byte
}

// AcceptFragments lets the peer split frames; see [WriterConfig.Split]. Next still returns whole frames. For each
// fragment that does not complete its frame, Next calls progress with the bytes of that frame so far. progress may be
// nil, and must not retain the bytes.
func (r *Reader) AcceptFragments(progress func(prefix []byte)) {
	r.fragments = &assembler{maxFrame: r.max, progress: progress, partial: make(map[uint32]*partialFrame)}
}

// add adds a fragment. It returns the body of the frame if that is complete, and nil otherwise.
func (a *assembler) add(fragment []byte) ([]byte, error) {
	if len(fragment) < fragmentHeaderSize {
		return nil, Violation("truncated fragment")
	}
	id, size := binary.BigEndian.Uint32(fragment), int64(binary.BigEndian.Uint32(fragment[4:]))
	data := fragment[fragmentHeaderSize:]
	p := a.partial[id]
	if p == nil {
		if size > int64(min(a.maxFrame, partialFactor*a.maxFrame-a.reserved)) {
			return nil, &CloseError{Code: CodeFrameTooLarge}
		}
		p = &partialFrame{size: int(size)}
		a.partial[id] = p
		a.reserved += p.size
	}
	missing := p.size - len(p.body)
	if size != int64(p.size) || size <= MinQuantum || len(data) > missing {
		return nil, Violation("invalid fragment of %d bytes for a frame of %d bytes", len(data), size)
	}
	if cap(p.body)-len(p.body) < len(data) { // memory follows the received bytes, not the declared size
		p.body = slices.Grow(p.body, min(len(p.body)+2*len(data), missing))
	}
	p.body = append(p.body, data...)
	if len(data) > 0 && len(data) < missing {
		if a.progress != nil {
			a.progress(p.body)
		}
		return nil, nil
	}
	delete(a.partial, id)
	a.reserved -= p.size
	if len(data) == 0 {
		return nil, nil
	}
	return p.body, nil
}
