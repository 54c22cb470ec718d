package link

// LargeFrame is a frame that a [Source] sends over several turns, without copying it first. It is sent whole unless
// [WriterConfig.Split] is set. It is not safe for concurrent use.
type LargeFrame struct {
	w          *Writer
	head, tail []byte // the unsent bytes
	split      splitFrame
}

// LargeFrame returns a frame whose body is head followed by tail. The body must be larger than [MinQuantum], and the
// caller must not modify it. The source must call Fill in each of its turns until Fill returns false.
func (w *Writer) LargeFrame(head, tail []byte) *LargeFrame {
	return &LargeFrame{w: w, head: head, tail: tail}
}

// Fill implements Source. It returns false in the turn after the last bytes, when the writer is ready for more.
func (f *LargeFrame) Fill(out *Batch) (more bool) {
	w, s, unsent := f.w, &f.split, len(f.head)+len(f.tail)
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case unsent == 0:
		w.endSplitLocked(out, s)
		return false
	case !w.cfg.Split:
		out.Frame(func(dst []byte) []byte { return append(dst, f.head...) })
		out.Extend(f.tail)
		f.head, f.tail = nil, nil
		return true
	case s.size > 0:
	case !w.canSplitLocked(unsent):
		return true
	default:
		*s = w.beginSplitLocked(unsent)
	}
	quantum := w.Quantum()
	fromHead := min(quantum, len(f.head))
	fromTail := min(quantum-fromHead, len(f.tail))
	out.fragment(s.id, s.size, f.head[:fromHead])
	out.Extend(f.tail[:fromTail])
	f.head, f.tail = f.head[fromHead:], f.tail[fromTail:]
	s.sent += fromHead + fromTail
	if s.sent == s.size {
		w.endSplitLocked(out, s) // the frames that wait for room precede the next frame of this source
	}
	return true
}

// Discard drops the unsent bytes. If there are any, the peer does not receive the frame.
func (f *LargeFrame) Discard() { f.head, f.tail = nil, nil }
