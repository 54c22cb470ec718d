package backup

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zeebo/blake3"
)

// Writer writes a backup: first the state, through Write, then calls, then Close.
type Writer struct {
	to     io.Writer
	hash   *blake3.Hasher
	frame  []byte // a head with room for its content, and the beginning of that
	last   uint64
	called bool
	timed  bool
	err    error
}

// NewWriter writes the header.
func NewWriter(to io.Writer, h *Header) (*Writer, error) {
	w := &Writer{to: to, hash: blake3.New(), last: h.Index, timed: h.Timed}
	b, err := json.Marshal(h)
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	if len(b) > contentMax {
		return nil, fmt.Errorf("backup: a header of %d bytes", len(b))
	}
	w.put([]byte(magic))
	w.begin()
	w.frame = append(w.frame, b...)
	w.end(kindHeader)
	return w, w.err
}

func (w *Writer) put(b []byte) {
	if w.err == nil {
		w.hash.Write(b)
		_, w.err = w.to.Write(b)
	}
}

func (w *Writer) begin() { w.frame = append(w.frame[:0], make([]byte, frameHead)...) }

// end writes the frame, with its check, and begins the next one.
func (w *Writer) end(kind byte) {
	w.frame[0] = kind
	binary.BigEndian.PutUint32(w.frame[1:], uint32(len(w.frame)-frameHead))
	w.put(w.frame)
	w.put(w.hash.Sum(nil)[:sumSize])
	w.begin()
}

// Write takes a part of the state.
func (w *Writer) Write(p []byte) (n int, err error) {
	if w.called {
		return 0, errors.New("backup: state after commands")
	}
	for n < len(p) && w.err == nil {
		part := p[n:min(len(p), n+pieceSize-(len(w.frame)-frameHead))]
		w.frame = append(w.frame, part...)
		n += len(part)
		if len(w.frame)-frameHead == pieceSize {
			w.end(kindState)
		}
	}
	return n, w.err
}

func (w *Writer) endState() {
	if !w.called && len(w.frame) > frameHead {
		w.end(kindState)
	}
	w.called = true
}

// Call adds the call that follows what the backup has.
func (w *Writer) WriteCall(c Call) error {
	w.endState()
	if c.First != w.last+1 || c.Count < 0 || len(c.Payload) > contentMax-64 {
		return fmt.Errorf("backup: %d commands at index %d, after %d", c.Count, c.First, w.last)
	}
	w.last += uint64(c.Count)
	w.frame = binary.AppendUvarint(w.frame, c.Term)
	w.frame = binary.AppendUvarint(w.frame, uint64(c.Count))
	if w.timed {
		w.frame = binary.AppendUvarint(w.frame, milliseconds(c.Time))
	}
	w.frame = append(w.frame, c.Payload...)
	w.end(kindCommands)
	return w.err
}

// milliseconds returns those since 1970, zero for the zero time.
func milliseconds(t time.Time) uint64 {
	if t.IsZero() {
		return 0
	}
	return uint64(max(t.UnixMilli(), 0))
}

// Last returns the index of the last command that the backup has.
func (w *Writer) Last() uint64 { return w.last }

// Close writes the end, without which the backup cannot be used. It does not close what the Writer writes to.
func (w *Writer) Close() error {
	w.endState()
	w.frame = binary.AppendUvarint(w.frame, w.last)
	w.end(kindEnd)
	return w.err
}
