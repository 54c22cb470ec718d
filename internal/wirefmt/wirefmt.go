// Package wirefmt writes messages as bytes and reads them again, by one description.
//
// The description is a method that names the fields of a message in their order:
//
//	func (m *Greeting) Fields(c *fields.Cursor) {
//		fields.Uint(c, &m.Sent)
//		c.Text(&m.Name, maxName)
//	}
//
// [Append] and [Decode] use it, and [Write] and [Read] for messages that are too large to be in memory as bytes.
//
// Integers are unsigned varints in their shortest form. Texts and lists have their length in front. Each length is compared
// with its limit and with what is left before anything is allocated.
package wirefmt

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"
)

// ErrMalformed reports bytes that are not what a message is written as.
var ErrMalformed = errors.New("malformed message")

// Message describes its fields.
type Message interface{ Fields(c *Cursor) }

// cursors saves an allocation for each message: they go through an interface.
var cursors = sync.Pool{New: func() any { return new(Cursor) }}

// Append appends a message to dst.
func Append(dst []byte, m Message) []byte {
	c := cursors.Get().(*Cursor)
	*c = To(dst)
	m.Fields(c)
	dst = c.b
	*c = Cursor{}
	cursors.Put(c)
	return dst
}

// Decode reads a message, which must have its zero value. Bytes that are left are an error.
func Decode(src []byte, m Message) error {
	rest, err := DecodeFirst(src, m)
	if err == nil && len(rest) > 0 {
		err = malformed("%d bytes too many", len(rest))
	}
	return err
}

// DecodeFirst reads a message, which must have its zero value, and returns what follows it.
func DecodeFirst(src []byte, m Message) (rest []byte, err error) {
	c := cursors.Get().(*Cursor)
	*c = From(src)
	m.Fields(c)
	rest, err = c.b, c.err
	*c = Cursor{}
	cursors.Put(c)
	return rest, err
}

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
}

// Cursor writes fields behind each other, or reads them. The zero value reads an empty message.
type Cursor struct {
	b      []byte // what was written, or what is left to read
	writes bool
	err    error   // of reading; then nothing is left, and further fields keep their values
	stream *stream // of [Write] and [Read], where b is a piece of the message
}

// To returns a Cursor that appends to dst.
func To(dst []byte) Cursor { return Cursor{b: dst, writes: true} }

// From returns a Cursor that reads src.
func From(src []byte) Cursor { return Cursor{b: src} }

// Writes reports whether the cursor writes.
func (c *Cursor) Writes() bool { return c.writes }

// Written returns the slice of [To] with what was appended.
func (c *Cursor) Written() []byte { return c.b }

// End returns the error of reading. Bytes that are left are one.
func (c *Cursor) End() error {
	if c.err == nil && len(c.b) > 0 {
		c.Fail("%d bytes too many", len(c.b))
	}
	return c.err
}

// Left returns how many bytes are left to read.
func (c *Cursor) Left() int {
	if c.writes {
		return 0
	}
	return len(c.b)
}

// Err returns the error of reading, nil so far if there is none.
func (c *Cursor) Err() error { return c.err }

// Fail ends the reading with an error that wraps [ErrMalformed], unless it has failed before.
func (c *Cursor) Fail(format string, args ...any) {
	if c.err == nil && !c.writes {
		c.FailWith(malformed(format, args...))
	}
}

// FailWith ends the reading with an error, unless it has failed before. Writing does not fail.
func (c *Cursor) FailWith(err error) {
	if c.err == nil && !c.writes {
		c.err, c.b = err, nil
	}
}

// Uint is an integer.
func Uint[T ~uint8 | ~uint16 | ~uint32 | ~uint64](c *Cursor, v *T) {
	if c.writes {
		c.b = binary.AppendUvarint(c.b, uint64(*v))
		return
	}
	if x := c.number(); uint64(T(x)) == x {
		*v = T(x)
	} else {
		c.Fail("the number %d is too large", x)
	}
}

// Int is an integer from 0 to most.
func Int[T ~int | ~int64](c *Cursor, v *T, most T) {
	x := uint64(*v)
	if Uint(c, &x); c.writes {
		return
	}
	if x > uint64(most) {
		c.Fail("the number %d is too large", x)
		return
	}
	*v = T(x)
}

// number reads an integer.
func (c *Cursor) number() uint64 {
	if len(c.b) > 0 && c.b[0] < 0x80 {
		x := uint64(c.b[0])
		c.b = c.b[1:]
		return x
	}
	if c.stream != nil {
		c.more(binary.MaxVarintLen64)
	}
	x, n := binary.Uvarint(c.b)
	if n <= 0 || n > 1 && c.b[n-1] == 0 {
		c.Fail("a number is cut off, or longer than it needs to be")
		return 0
	}
	c.b = c.b[n:]
	return x
}

// Byte is a byte.
func Byte[T ~uint8](c *Cursor, v *T) {
	if c.writes {
		c.b = append(c.b, byte(*v))
	} else if x := c.take(1); x != nil {
		*v = T(x[0])
	}
}

// Fixed64 is an integer in eight bytes, the highest first.
func (c *Cursor) Fixed64(v *uint64) {
	if c.writes {
		c.b = binary.BigEndian.AppendUint64(c.b, *v)
	} else if x := c.take(8); x != nil {
		*v = binary.BigEndian.Uint64(x)
	}
}

// Fixed32 is an integer in four bytes, the highest first.
func (c *Cursor) Fixed32(v *uint32) {
	if c.writes {
		c.b = binary.BigEndian.AppendUint32(c.b, *v)
	} else if x := c.take(4); x != nil {
		*v = binary.BigEndian.Uint32(x)
	}
}

// Bool is a byte, 0 or 1.
func (c *Cursor) Bool(v *bool) {
	if c.writes {
		x := byte(0)
		if *v {
			x = 1
		}
		c.b = append(c.b, x)
	} else if x := c.take(1); x != nil {
		if *v = x[0] == 1; x[0] > 1 {
			c.Fail("%d is neither true nor false", x[0])
		}
	}
}

// Array is an id, or other bytes of which there is always the same number.
func (c *Cursor) Array(v []byte) {
	if c.writes {
		c.b = append(c.b, v...)
	} else {
		copy(v, c.take(len(v)))
	}
}

// Text is a string of at most so many bytes.
func (c *Cursor) Text(v *string, most int) {
	if c.writes {
		c.b = append(binary.AppendUvarint(c.b, uint64(len(*v))), *v...)
		return
	}
	*v = string(c.take(c.length(most, 1)))
}

// Bytes is a byte string of at most so many bytes. Read, it is a copy.
func (c *Cursor) Bytes(v *[]byte, most int) {
	if c.writes {
		c.b = append(binary.AppendUvarint(c.b, uint64(len(*v))), *v...)
		return
	}
	*v = bytes.Clone(c.take(c.length(most, 1)))
}

// Part is a byte string. Read, it is part of what the cursor reads; see [Cursor.Own].
func (c *Cursor) Part(v *[]byte) {
	if c.writes {
		c.b = append(binary.AppendUvarint(c.b, uint64(len(*v))), *v...)
		return
	}
	*v = c.take(c.length(math.MaxInt, 1))
}

// Own has the cursor read on in a copy of what is left, so that a message can keep parts of it.
func (c *Cursor) Own() {
	if !c.writes {
		c.b = bytes.Clone(c.b)
	}
}

// Rest is all bytes up to the end. Read, it is part of the slice of [From].
func (c *Cursor) Rest(v *[]byte) {
	if c.writes {
		c.b = append(c.b, *v...)
		return
	}
	*v, c.b = c.b, nil
}

// List is at most so many elements. Each takes at least size bytes, which must not be zero.
func List[T any](c *Cursor, v *[]T, most, size int, each func(*T, *Cursor)) {
	n := c.Length(len(*v), most, size)
	if !c.writes {
		*v = nil
		if n > 0 {
			*v = make([]T, n)
		}
	}
	for i := range *v {
		if each(&(*v)[i], c); c.err != nil {
			return
		}
	}
}

// Ascending refuses a list that was read if its elements are not in strictly ascending order.
func Ascending[T any](c *Cursor, list []T, compare func(a, b T) int) {
	for i := 1; i < len(list) && !c.writes; i++ {
		if compare(list[i-1], list[i]) >= 0 {
			c.Fail("a list is not strictly ascending")
			return
		}
	}
}

// Length is the length of a list whose elements follow, for lists that List does not fit. It writes n, or returns what it
// has read, as in List.
func (c *Cursor) Length(n, most, size int) int {
	if c.writes {
		c.b = binary.AppendUvarint(c.b, uint64(n))
		return n
	}
	return c.length(most, size)
}

// length reads the length of something whose elements take at least size bytes.
func (c *Cursor) length(most, size int) int {
	n := c.number()
	if n > uint64(most) || n > uint64(len(c.b)/size) && c.stream == nil {
		c.Fail("a length of %d", n)
		return 0
	}
	return int(n)
}

// take reads n bytes. It returns nil if they are not there.
func (c *Cursor) take(n int) []byte {
	if n > len(c.b) && !c.more(n) {
		c.Fail("%d bytes too few", n-len(c.b))
		return nil
	}
	v := c.b[:n:n]
	c.b = c.b[n:]
	return v
}
