package wirefmt

import (
	"errors"
	"io"
	"iter"
	"math"
	"slices"
)

// chunkSize is the number of bytes that [Write] and [Read] buffer, unless a single field is larger.
const chunkSize = 64 << 10

// stream is the destination or source of a message that is processed in chunks.
type stream struct {
	to   io.Writer
	size int64 // bytes written

	from  io.Reader
	chunk []byte // the current chunk; Coder.b is its unread suffix
	err   error  // error of from; io.EOF and io.ErrUnexpectedEOF mean that the input is exhausted
}

// Write encodes a message in chunks, so that the encoding need not fit into memory, and returns the number of bytes
// written. The message must use [Each] for its large lists.
func Write(to io.Writer, m Message) (int64, error) {
	c := &Coder{writes: true, stream: &stream{to: to}}
	m.Fields(c)
	c.flush()
	return c.stream.size, c.err
}

// Read decodes the output of [Write] into m, which must be a zero value. It may read past the end of the message. If
// the reader fails, Read returns the reader's error. The message must not use [Coder.Part] or [Coder.Rest].
func Read(from io.Reader, m Message) error {
	c := &Coder{stream: &stream{from: from}}
	m.Fields(c)
	if err := c.stream.err; errors.Is(c.err, ErrMalformed) && err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
		return err
	}
	return c.err
}

// Each encodes or decodes a list whose elements are not stored in a slice. When encoding, it writes the n elements of
// all. When decoding, it passes each element to add, which must not retain the pointer.
func Each[T any](c *Coder, n int, all iter.Seq[T], each func(*T, *Coder), add func(*T)) {
	n = c.Length(n, math.MaxInt, 1)
	var x, zero T // reused for all elements, because x escapes to the heap
	if c.writes {
		for x = range all {
			each(&x, c)
			if c.stream != nil && len(c.b) >= chunkSize {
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
		each(&x, c)
		if c.err != nil {
			return
		}
		add(&x)
	}
}

// flush writes the buffered chunk.
func (c *Coder) flush() {
	if c.err == nil {
		var n int
		n, c.err = c.stream.to.Write(c.b)
		c.stream.size += int64(n)
	}
	c.b = c.b[:0]
}

// fill reads from the stream until n bytes are buffered, and reports whether it succeeded.
func (c *Coder) fill(n int) bool {
	s := c.stream
	if s == nil || len(c.b) >= n || s.err != nil || c.err != nil {
		return len(c.b) >= n
	}
	s.chunk = slices.Grow(append(s.chunk[:0], c.b...), max(n, chunkSize)-len(c.b))
	var k int
	k, s.err = io.ReadAtLeast(s.from, s.chunk[len(c.b):cap(s.chunk)], n-len(c.b))
	c.b = s.chunk[:len(c.b)+k]
	return len(c.b) >= n
}
