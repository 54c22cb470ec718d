package link

import (
	"bytes"
	"context"
)

// Lane is a sequence of frames that stay in order, such as the messages of one group. Lanes and sources take turns, one
// quantum at a time; see [Meter]. Frames that are appended to the writer itself overtake the lanes and are never
// overtaken. While the link keeps up, a lane has no state and its frames take that path too.
//
// A lane is full if it holds WriterConfig.Buffer bytes, or if all lanes hold WriterConfig.SharedBacklog more than that. All
// methods are safe for concurrent use.
type Lane struct {
	w   *Writer
	key uint64
}

// Lane returns the lane with the given key, which the caller chooses.
func (w *Writer) Lane(key uint64) Lane { return Lane{w, key} }

// Append is like [Writer.Append]. It may call encode more than once.
func (l Lane) Append(ctx context.Context, encode func(dst []byte) []byte) error {
	return awaitRoom(ctx, func() (<-chan struct{}, error) { return l.tryAppend(encode, false) })
}

// TryAppend is like [Writer.TryAppend].
func (l Lane) TryAppend(encode func(dst []byte) []byte) bool {
	room, err := l.tryAppend(encode, false)
	return room == nil && err == nil
}

// Control is like [Writer.Control], but the frame follows the earlier frames of the lane.
func (l Lane) Control(encode func(dst []byte) []byte) bool {
	return l.w.abortIfFull(l.tryAppend(encode, true))
}

// tryAppend is like Writer.tryAppend.
func (l Lane) tryAppend(encode func(dst []byte) []byte, control bool) (room <-chan struct{}, err error) {
	w := l.w
	w.mu.Lock()
	defer w.unlockAndWake()
	limit := w.cfg.Buffer
	if control {
		limit = 2*limit + w.cfg.MaxFrame // the last frame may have exceeded Buffer
	}
	q, allFull := w.backlogs[l.key], w.backlogBytes >= limit+w.cfg.SharedBacklog
	switch {
	case w.err != nil || w.closing:
		return nil, w.closedErrLocked()
	case q == nil && len(w.buf) >= limit, q != nil && (q.bytes >= limit || allFull):
		return w.roomLocked(), nil
	}
	start := len(w.buf)
	if err := w.appendLocked(encode); err != nil {
		return nil, err
	}
	if q == nil && (control || len(w.buf) <= w.Quantum()) {
		return nil, nil
	}
	body := w.buf[start+HeaderSize:]
	w.buf = w.buf[:start]
	if allFull {
		return w.roomLocked(), nil
	}
	if q == nil {
		q = &backlog{Lane: l}
		w.backlogs[l.key], w.sources = q, append(w.sources, q)
	}
	q.frames = append(q.frames, bytes.Clone(body))
	q.count(HeaderSize + len(body))
	return nil, nil
}

// Backlogged reports whether frames of the lane are waiting for their turn or are partly sent. They advance unless the
// writer times out.
func (l Lane) Backlogged() bool {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	return l.w.backlogs[l.key] != nil
}

// Discard drops the frames that are waiting for their turn or are partly sent.
func (l Lane) Discard() {
	w := l.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if q := w.backlogs[l.key]; q != nil {
		delete(w.backlogs, l.key)
		q.count(-q.bytes)
		q.frames = nil
		w.signalRoomLocked()
	}
}

// backlog holds the frames of a lane while the link is busy. Writer.mu guards it.
type backlog struct {
	Lane
	frames [][]byte   // bodies; empty only after Discard
	bytes  int        // total size of frames, including headers
	split  splitFrame // of the first frame
}

func (q *backlog) count(bytes int) {
	q.bytes += bytes
	q.w.backlogBytes += bytes
}

// Fill implements Source.
func (q *backlog) Fill(out *Batch) (more bool) {
	w := q.w
	w.mu.Lock()
	defer w.mu.Unlock()
	w.drainLocked(out) // this also wakes the callers that wait for room in the lane
	if len(q.frames) == 0 {
		w.endSplitLocked(out, &q.split)
		return false
	}
	quantum := w.Quantum()
	for end := out.size + quantum; len(q.frames) > 0; {
		if out.size >= end {
			return true
		}
		done := q.sendFirst(out, quantum)
		if !done {
			return true
		}
		q.count(-HeaderSize - len(q.frames[0]))
		q.frames[0], q.frames = nil, q.frames[1:]
	}
	delete(w.backlogs, q.key)
	return false
}

// sendFirst adds the first frame or its next fragment to the batch, and reports whether the frame is complete.
func (q *backlog) sendFirst(out *Batch, quantum int) (done bool) {
	w, body, s := q.w, q.frames[0], &q.split
	switch {
	case s.size > 0:
	case !w.cfg.Split || len(body) <= quantum+fragmentHeaderSize:
		out.Frame(func(dst []byte) []byte { return dst })
		out.Extend(body)
		return true
	case !w.canSplitLocked(len(body)):
		return false // the peer has no room until another lane has completed its frame
	default:
		*s = w.beginSplitLocked(len(body))
	}
	n := min(quantum, s.size-s.sent)
	out.fragment(s.id, s.size, body[s.sent:s.sent+n])
	s.sent += n
	if s.sent < s.size {
		return false
	}
	w.endSplitLocked(out, s)
	return true
}
