package link

import (
	"encoding/binary"
	"io"
	"time"
)

// HeaderSize is the size of a frame header in bytes. The header holds the length of the body in big-endian order.
const HeaderSize = 4

const (
	minReadBuffer = 4 << 10  // buffer size of an idle link
	maxReadBuffer = 64 << 10 // buffer size of a busy link; larger frames grow the buffer as their bytes arrive

	maxEmptyReads = 100 // consecutive reads that return neither data nor an error
)

// Reader reads the frames of one stream. It is not safe for concurrent use.
type Reader struct {
	src         io.Reader
	max         int
	setDeadline func(time.Time) error // sets the read deadline; nil without an idle timeout
	idleTimeout time.Duration
	deadlineAt  time.Time // the current read deadline

	pooled *[]byte // the pool's pointer to buf; nil for the initial buffer
	buf    []byte
	r, w   int  // unread bytes are buf[r:w]
	full   bool // a read has filled the buffer, so a larger buffer would save reads

	last, largest int // sizes of the latest and the largest frame so far, including their headers

	fragments *assembler // nil unless AcceptFragments was called
}

// NewReader returns a reader for frames with bodies of at most maxFrame bytes. It sets no deadlines unless
// [Reader.SetIdleTimeout] is called.
func NewReader(src io.Reader, maxFrame int) *Reader {
	return &Reader{src: src, max: maxFrame, buf: make([]byte, minReadBuffer)}
}

// SetIdleTimeout makes reads fail if no bytes arrive for d. The timeout may fire up to d/4 early, so that a busy link
// does not have to set a deadline for each frame.
func (r *Reader) SetIdleTimeout(s Stream, d time.Duration) {
	r.setDeadline, r.idleTimeout = s.SetReadDeadline, d
}

// Next returns the body of the next frame, which is valid until the next call.
//
// The error is io.EOF at the end of the stream and io.ErrUnexpectedEOF if the stream ends inside a frame. If the header
// exceeds the size limit, Next returns a *[CloseError] with [CodeFrameTooLarge] before it allocates memory for the
// frame. After a timeout, Next can be called again without losing data.
func (r *Reader) Next() ([]byte, error) {
	for {
		body, isFragment, err := r.read()
		if !isFragment {
			return body, err
		}
		body, err = r.fragments.add(body)
		if body != nil || err != nil {
			return body, err
		}
	}
}

// read returns the body of the next frame or fragment.
func (r *Reader) read() (body []byte, isFragment bool, err error) {
	if err := r.fill(HeaderSize); err != nil {
		if err == io.EOF && r.w > r.r {
			err = io.ErrUnexpectedEOF
		}
		return nil, false, err
	}
	size := binary.BigEndian.Uint32(r.buf[r.r:])
	if r.fragments != nil && size&fragmentFlag != 0 {
		size, isFragment = size&^fragmentFlag, true
	}
	if int64(size) > int64(r.max) {
		return nil, false, &CloseError{Code: CodeFrameTooLarge}
	}
	n := HeaderSize + int(size)
	if err := r.fill(n); err != nil {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return nil, false, err
	}
	body = r.buf[r.r+HeaderSize : r.r+n : r.r+n]
	r.r += n
	r.last, r.largest = n, max(r.largest, n)
	return body, isFragment, nil
}

// Ready reports whether a complete frame is buffered, in which case Next does not block. A receiver that batches frames
// processes the batch when Ready returns false.
func (r *Reader) Ready() bool {
	if r.w-r.r < HeaderSize {
		return false
	}
	return int64(r.w-r.r-HeaderSize) >= int64(binary.BigEndian.Uint32(r.buf[r.r:]))
}

// fill reads until at least n unread bytes are in the buffer.
func (r *Reader) fill(n int) error {
	for empty := 0; r.w-r.r < n; {
		r.makeRoom(n)
		if err := r.extendDeadline(); err != nil {
			return err
		}
		m, err := r.src.Read(r.buf[r.w:r.readLimit(n)])
		r.w += m
		r.full = r.full || r.w == len(r.buf)
		if err != nil && r.w-r.r < n {
			return err
		}
		if m > 0 {
			empty = 0
		} else {
			empty++
			if empty == maxEmptyReads {
				return io.ErrNoProgress
			}
		}
	}
	return nil
}

// readLimit returns the offset in the buffer up to which to read when n unread bytes are needed. Large frames tend to
// follow each other, and the bytes of such a frame that arrive with its header are copied to a larger buffer. A read
// therefore stops at the end of a large frame, and the next read is small.
func (r *Reader) readLimit(n int) int {
	switch {
	case n > maxReadBuffer:
		return min(len(r.buf), r.r+n)
	case n == HeaderSize && r.last > maxReadBuffer:
		return min(len(r.buf), r.w+minReadBuffer)
	default:
		return len(r.buf)
	}
}

// makeRoom ensures that there is free space after the unread bytes. Whatever length a frame declares, the buffer never
// exceeds twice the received bytes plus maxReadBuffer.
func (r *Reader) makeRoom(n int) {
	unread := r.w - r.r
	if unread == 0 {
		r.r, r.w = 0, 0
		if len(r.buf) > maxReadBuffer && n <= maxReadBuffer { // shrink after a large frame
			r.resize(maxReadBuffer)
		}
		if r.full && len(r.buf) < maxReadBuffer {
			r.resize(2 * len(r.buf))
		}
		r.full = false
	}
	if r.w < len(r.buf) && r.r+n <= len(r.buf) {
		return
	}
	if r.r > 0 {
		copy(r.buf, r.buf[r.r:r.w])
		r.r, r.w = 0, unread
	}
	if len(r.buf) < n && n <= r.largest { // the peer has sent a frame of this size before
		r.resize(n)
	}
	if r.w < len(r.buf) && (n <= len(r.buf) || len(r.buf) >= maxReadBuffer) {
		return // a larger frame grows the buffer once it is full
	}
	r.resize(min(2*len(r.buf), max(n, maxReadBuffer)))
}

// resize copies the buffered bytes to a new buffer of at least size bytes.
func (r *Reader) resize(size int) {
	old, held := r.pooled, r.buf[:r.w]
	r.pooled = readBuffers.get(size)
	r.buf = *r.pooled
	copy(r.buf, held)
	if old != nil {
		readBuffers.put(old)
	}
}

// extendDeadline advances the idle deadline, unless that was done recently.
func (r *Reader) extendDeadline() error {
	if r.setDeadline == nil {
		return nil
	}
	if time.Until(r.deadlineAt) > r.idleTimeout-r.idleTimeout/4 {
		return nil
	}
	r.deadlineAt = time.Now().Add(r.idleTimeout)
	return r.setDeadline(r.deadlineAt)
}
