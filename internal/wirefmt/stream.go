package wirefmt

import (
	"errors"
	"io"
	"iter"
	"math"
	"slices"
)

// pieceSize is how many bytes of a message [Write] and [Read] hold at a time, unless a field is longer.
const pieceSize = 64 << 10

// stream is where a message goes to or comes from in pieces.
type stream struct {
	to   io.Writer
	size int64 // bytes written

	from  io.Reader
	piece []byte // the latest; the cursor reads its end
	err   error  // of from; io.EOF and io.ErrUnexpectedEOF: there is nothing more
}

// Write writes a message that may be too large to be in memory as bytes, and returns the number of bytes written. Its
// long lists are of [Each].
func Write(to io.Writer, m Message) (int64, error) {
	c := &Cursor{writes: true, stream: &stream{to: to}}
	m.Fields(c)
	c.flush()
	return c.stream.size, c.err
}

// Read reads what [Write] wrote into a message that has its zero value. It may read on behind the message. Where from
// fails, the error is that of from. The message must not have a [Cursor.Part] or a [Cursor.Rest].
func Read(from io.Reader, m Message) error {
	c := &Cursor{stream: &stream{from: from}}
	m.Fields(c)
	if err := c.stream.err; errors.Is(c.err, ErrMalformed) && err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
		return err
	}
	return c.err
}

// Each is a list whose elements are not in a slice. Written, these are the n elements of all. Read, each is passed to add,
// which must not keep the pointer.
func Each[T any](c *Cursor, n int, all iter.Seq[T], each func(*T, *Cursor), add func(*T)) {
	n = c.Length(n, math.MaxInt, 1)
	var x, zero T // one for all: it is passed to functions that the compiler does not know
	if c.writes {
		for x = range all {
			each(&x, c)
			if c.stream != nil && len(c.b) >= pieceSize {
				c.flush()
			}
			if c.err != nil {
				return
			}
		}
		return
	}
	for range n {
		x = zero
		if each(&x, c); c.err != nil {
			return
		}
		add(&x)
	}
}

// flush writes the piece.
func (c *Cursor) flush() {
	if c.err == nil {
		var n int
		n, c.err = c.stream.to.Write(c.b)
		c.stream.size += int64(n)
	}
	c.b = c.b[:0]
}

// more reads on until the piece has n bytes. It reports whether it has.
func (c *Cursor) more(n int) bool {
	s := c.stream
	if s == nil || len(c.b) >= n || s.err != nil || c.err != nil {
		return len(c.b) >= n
	}
	s.piece = slices.Grow(append(s.piece[:0], c.b...), max(n, pieceSize)-len(c.b))
	var k int
	k, s.err = io.ReadAtLeast(s.from, s.piece[len(c.b):cap(s.piece)], n-len(c.b))
	c.b = s.piece[:len(c.b)+k]
	return len(c.b) >= n
}
