package backup

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/id"
)

// Writer writes a backup. Call WritePart for each part, Write for the state, WriteCall for each call, and finally Close.
type Writer struct {
	dst       io.Writer
	hash      *blake3.Hasher
	frame     []byte // the frame being built: a placeholder header and the content so far
	size      int64  // bytes written to dst
	last      uint64 // index of the last command
	stateDone bool   // the state is complete
	timed     bool
	err       error
}

// NewWriter writes the header to dst and returns a Writer for the rest of the backup.
func NewWriter(dst io.Writer, h *Header) (*Writer, error) {
	w := &Writer{dst: dst, hash: blake3.New(), last: h.Index, timed: h.Timed}
	b, err := json.Marshal(h)
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	if len(b) > maxContentSize {
		return nil, fmt.Errorf("backup: header too large (%d bytes)", len(b))
	}
	w.write([]byte(h.magic()))
	w.startFrame()
	w.frame = append(w.frame, b...)
	w.flushFrame(kindHeader)
	return w, w.err
}

func (w *Writer) write(b []byte) {
	if w.err == nil {
		w.hash.Write(b)
		w.size += int64(len(b))
		_, w.err = w.dst.Write(b)
	}
}

func (w *Writer) startFrame() { w.frame = append(w.frame[:0], make([]byte, frameHeaderSize)...) }

// flushFrame writes the current frame and its checksum, and starts a new frame.
func (w *Writer) flushFrame(kind byte) {
	w.frame[0] = kind
	binary.BigEndian.PutUint32(w.frame[1:], uint32(len(w.frame)-frameHeaderSize))
	w.write(w.frame)
	w.write(w.hash.Sum(nil)[:checksumSize])
	w.startFrame()
}

// Write appends p to the state. It fails after the first WriteCall.
func (w *Writer) Write(p []byte) (n int, err error) {
	if w.stateDone {
		return 0, errors.New("backup: cannot write state after commands")
	}
	return w.writeChunks(kindState, p)
}

// writeChunks appends p to the current frame, and flushes it as a frame of the given kind whenever it is full.
func (w *Writer) writeChunks(kind byte, p []byte) (n int, err error) {
	for n < len(p) && w.err == nil {
		part := p[n:min(len(p), n+chunkSize-(len(w.frame)-frameHeaderSize))]
		w.frame = append(w.frame, part...)
		n += len(part)
		if len(w.frame)-frameHeaderSize == chunkSize {
			w.flushFrame(kind)
		}
	}
	return n, w.err
}

func (w *Writer) flushState() {
	if !w.stateDone && len(w.frame) > frameHeaderSize {
		w.flushFrame(kindState)
	}
	w.stateDone = true
}

// WriteCall appends a call, which must directly follow the last command in the backup. It rejects a call that the
// reader would reject.
func (w *Writer) WriteCall(c Call) error {
	w.flushState()
	if c.First != w.last+1 || c.Count < 0 || c.Count > maxContentSize || len(c.Payload) > maxContentSize-64 || milliseconds(c.Time) > maxTime {
		return fmt.Errorf("backup: invalid call with %d commands at index %d after index %d", c.Count, c.First, w.last)
	}
	w.last += uint64(c.Count)
	w.frame = binary.AppendUvarint(w.frame, c.Term)
	w.frame = binary.AppendUvarint(w.frame, uint64(c.Count))
	if w.timed {
		w.frame = binary.AppendUvarint(w.frame, milliseconds(c.Time))
	}
	w.frame = append(w.frame, c.Payload...)
	w.flushFrame(kindCommands)
	return w.err
}

// milliseconds returns t in milliseconds since the Unix epoch, or zero for the zero time.
func milliseconds(t time.Time) uint64 {
	if t.IsZero() {
		return 0
	}
	return uint64(max(t.UnixMilli(), 0))
}

// Last returns the index of the last command in the backup.
func (w *Writer) Last() uint64 { return w.last }

// Digest returns the size and the hash of the output so far.
func (w *Writer) Digest() Digest { return Digest{w.size, id.ID(w.hash.Sum(nil))} }

// Close writes the end frame, without which the backup is invalid. It does not close the underlying writer.
func (w *Writer) Close() error {
	w.flushState()
	w.frame = binary.AppendUvarint(w.frame, w.last)
	w.flushFrame(kindEnd)
	return w.err
}
