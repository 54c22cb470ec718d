package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/internal/base/names"
)

// Reader reads a backup: first the header, then the parts through ReadParts, the state through Read, and the calls
// through Next. The backup is known to be complete only when Next returns [io.EOF], so the caller must not use any data
// before that.
type Reader struct {
	Header Header

	src       io.Reader
	hash      *blake3.Hasher
	offset    int64
	kind      byte   // kind of the current frame
	rest      []byte // unread content of the current frame
	buf       []byte
	last      uint64
	partsRead bool
	err       error
}

// NewReader reads the header of a backup. All errors of the Reader wrap [ErrFormat], except for I/O errors of src.
func NewReader(src io.Reader) (*Reader, error) {
	r, err := newReader(src)
	if err == nil && r.Header.Increment {
		return nil, r.fail("the file is one increment of a backup; use its whole directory")
	}
	return r, err
}

// ReadHeader reads the header of a backup or an increment. It reads ahead in src.
func ReadHeader(src io.Reader) (*Header, error) {
	r, err := newReader(src)
	if err != nil {
		return nil, err
	}
	return &r.Header, nil
}

// newReader is like NewReader but also accepts an increment.
func newReader(src io.Reader) (*Reader, error) {
	r := &Reader{src: src, hash: blake3.New()}
	prefix := make([]byte, len(magic))
	if n, err := io.ReadFull(src, prefix); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || err == nil && !HasMagic(prefix) {
		if v, ok := bytes.CutPrefix(prefix[:n], []byte("mosaik backup ")); ok && err == nil {
			return nil, fmt.Errorf("%w: unsupported format %q; this release reads formats 1 and 2", ErrFormat, bytes.TrimSpace(v))
		}
		return nil, fmt.Errorf("%w: not a mosaik backup", ErrFormat)
	} else if err != nil {
		return nil, err
	}
	r.hash.Write(prefix)
	r.offset = int64(len(magic))
	r.nextFrame()
	if r.err != nil {
		return nil, r.err
	}
	if r.kind != kindHeader {
		return nil, r.fail("missing header")
	}
	if err := json.Unmarshal(r.rest, &r.Header); err != nil {
		return nil, r.fail("invalid header: " + err.Error())
	}
	h := &r.Header
	if h.Index > maxIndex {
		return nil, r.fail(fmt.Sprintf("command index %d is out of range", h.Index))
	}
	if h.Parts < 0 || string(prefix) != h.magic() {
		return nil, r.fail(fmt.Sprintf("invalid number of parts %d", h.Parts))
	}
	h.History, h.Commands = names.Clean(h.History), names.Line(h.Commands, maxCommandsSize) // both are printed to terminals
	r.last = h.Index
	r.nextFrame()
	return r, r.err
}

// HasMagic reports whether data starts like a backup or an increment.
func HasMagic(data []byte) bool {
	prefix := string(data[:min(len(data), len(magic))])
	return prefix == magic || prefix == partsMagic || prefix == incrementMagic
}

func (r *Reader) fail(reason string) error {
	r.err = fmt.Errorf("%w: %s", ErrFormat, reason)
	return r.err
}

// nextFrame reads and verifies the next frame. It sets r.err on failure.
func (r *Reader) nextFrame() {
	var head [frameHeaderSize]byte
	if !r.readFull(head[:]) {
		return
	}
	size := binary.BigEndian.Uint32(head[1:])
	if kind := head[0]; frameOrder[kind] < max(frameOrder[r.kind], 1) || kind == r.kind && kind == kindHeader || size > maxContentSize {
		r.fail(fmt.Sprintf("invalid frame at byte %d", r.offset-frameHeaderSize))
		return
	}
	r.kind = head[0]
	if cap(r.buf) < int(size) {
		r.buf = make([]byte, size)
	}
	r.rest = r.buf[:size]
	var sum [checksumSize]byte
	if !r.readFull(r.rest) {
		return
	}
	want := r.hash.Sum(nil)[:checksumSize]
	if !r.readFull(sum[:]) {
		return
	}
	if !bytes.Equal(want, sum[:]) {
		r.fail(fmt.Sprintf("checksum mismatch in the frame before byte %d", r.offset))
	}
}

// readFull fills b and adds it to the hash. It reports whether it succeeded.
func (r *Reader) readFull(b []byte) bool {
	n, err := io.ReadFull(r.src, b)
	r.offset += int64(n)
	switch {
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		r.fail(fmt.Sprintf("truncated after %d bytes", r.offset))
	case err != nil:
		r.err = err
	}
	r.hash.Write(b)
	return r.err == nil
}

// Read reads the state. It returns [io.EOF] at the end of the state.
func (r *Reader) Read(p []byte) (int, error) {
	r.skipParts()
	for r.err == nil && r.kind == kindState && len(r.rest) == 0 {
		r.nextFrame()
	}
	if r.err != nil {
		return 0, r.err
	}
	if r.kind != kindState {
		return 0, io.EOF
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// Next returns the next call, skipping any unread parts and state. It returns [io.EOF] if no calls remain and the backup is
// complete.
func (r *Reader) Next() (Call, error) {
	r.skipParts()
	for r.err == nil && r.kind == kindState {
		r.nextFrame()
	}
	if r.err != nil {
		return Call{}, r.err
	}
	term, n := binary.Uvarint(r.rest)
	if n <= 0 {
		return Call{}, r.fail("invalid varint")
	}
	if r.kind == kindEnd {
		return Call{}, r.verifyEnd(term, r.rest[n:])
	}
	count, k := binary.Uvarint(r.rest[n:])
	if k <= 0 || count > maxContentSize {
		return Call{}, r.fail("invalid command count")
	}
	c := Call{First: r.last + 1, Term: term, Count: int(count), Payload: r.rest[n+k:]}
	if r.Header.Timed {
		at, n := binary.Uvarint(c.Payload)
		if n <= 0 || at > maxTime {
			return Call{}, r.fail("invalid time")
		}
		c.Payload = c.Payload[n:]
		if at > 0 {
			c.Time = time.UnixMilli(int64(at)).UTC()
		}
	}
	r.last += count
	r.buf = nil // the payload owns the buffer
	r.nextFrame()
	return c, nil
}

// verifyEnd checks the end frame and that no data follows it. It returns io.EOF on success.
func (r *Reader) verifyEnd(last uint64, rest []byte) error {
	if last != r.last || len(rest) > 0 {
		return r.fail(fmt.Sprintf("last command is %d, expected %d", r.last, last))
	}
	switch n, err := io.ReadFull(r.src, make([]byte, 1)); {
	case n > 0:
		return r.fail("unexpected data after the end")
	case !errors.Is(err, io.EOF):
		r.err = err
	default:
		r.err = io.EOF
	}
	return r.err
}

// Last returns the index of the last command that was read.
func (r *Reader) Last() uint64 { return r.last }

// Cancelable returns a reader that fails once ctx is done.
func Cancelable(ctx context.Context, src io.Reader) io.Reader { return contextReader{ctx, src} }

type contextReader struct {
	ctx context.Context
	src io.Reader
}

func (r contextReader) Read(p []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, context.Cause(r.ctx)
	}
	return r.src.Read(p)
}
