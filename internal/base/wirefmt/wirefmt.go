// Package wirefmt encodes and decodes messages from a single description.
//
// The description is a method that visits the fields of a message in order:
//
//	func (m *Greeting) Fields(c *wirefmt.Coder) {
//		wirefmt.Uint(c, &m.Sent)
//		c.Text(&m.Name, maxName)
//	}
//
// [Append] and [Decode] call it for messages in memory. [Write] and [Read] stream messages whose encoding is too large
// for that.
//
// Integers are unsigned varints in their shortest form. Strings and lists are prefixed with their length. The decoder
// checks each length against its limit and against the remaining input before it allocates.
package wirefmt

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"
)

// ErrMalformed reports input that is not a valid encoding of the message.
var ErrMalformed = errors.New("malformed message")

// Message is a value that describes its fields to a [Coder].
type Message interface{ Fields(c *Coder) }

// coders avoids an allocation per message. A coder escapes to the heap because Fields is an interface method.
var coders = sync.Pool{New: func() any { return new(Coder) }}

// Append appends a message to dst.
func Append(dst []byte, m Message) []byte {
	c := coders.Get().(*Coder)
	*c = To(dst)
	m.Fields(c)
	dst = c.b
	*c = Coder{}
	coders.Put(c)
	return dst
}

// Decode decodes src into m, which must be a zero value. Trailing bytes are an error.
func Decode(src []byte, m Message) error {
	rest, err := DecodeFirst(src, m)
	if err == nil && len(rest) > 0 {
		err = malformed("%d trailing bytes", len(rest))
	}
	return err
}

// DecodeFirst decodes a prefix of src into m, which must be a zero value, and returns the remaining bytes.
func DecodeFirst(src []byte, m Message) (rest []byte, err error) {
	c := coders.Get().(*Coder)
	*c = From(src)
	m.Fields(c)
	rest, err = c.b, c.err
	*c = Coder{}
	coders.Put(c)
	return rest, err
}

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
}

// Coder encodes or decodes a sequence of fields. The zero value decodes an empty message.
type Coder struct {
	b      []byte // the output so far, or the remaining input
	writes bool
	err    error   // the first error; afterwards there is no input left
	stream *stream // set by [Write] and [Read], in which case b is one chunk
}

// To returns a Coder that appends to dst.
func To(dst []byte) Coder { return Coder{b: dst, writes: true} }

// From returns a Coder that reads src.
func From(src []byte) Coder { return Coder{b: src} }

// Writes reports whether the coder encodes.
func (c *Coder) Writes() bool { return c.writes }

// Written returns the slice passed to [To] with the encoded fields appended.
func (c *Coder) Written() []byte { return c.b }

// End returns the decoding error, if any. Trailing bytes are an error.
func (c *Coder) End() error {
	if c.err == nil && len(c.b) > 0 {
		c.Fail("%d trailing bytes", len(c.b))
	}
	return c.err
}

// Remaining returns the number of unread bytes.
func (c *Coder) Remaining() int {
	if c.writes {
		return 0
	}
	return len(c.b)
}

// Err returns the first decoding error, or nil.
func (c *Coder) Err() error { return c.err }

// Fail stops decoding with an error that wraps [ErrMalformed], unless decoding has already failed.
func (c *Coder) Fail(format string, args ...any) {
	if c.err == nil && !c.writes {
		c.FailWith(malformed(format, args...))
	}
}

// FailWith stops decoding with err, unless decoding has already failed. It has no effect when encoding.
func (c *Coder) FailWith(err error) {
	if c.err == nil && !c.writes {
		c.err, c.b = err, nil
	}
}

// Uint encodes or decodes an unsigned integer.
func Uint[T ~uint8 | ~uint16 | ~uint32 | ~uint64](c *Coder, v *T) {
	if c.writes {
		c.b = binary.AppendUvarint(c.b, uint64(*v))
		return
	}
	if x := c.readUvarint(); uint64(T(x)) == x {
		*v = T(x)
	} else {
		c.Fail("the number %d is too large", x)
	}
}

// Int encodes or decodes an integer from 0 to limit.
func Int[T ~int | ~int64](c *Coder, v *T, limit T) {
	x := uint64(*v)
	Uint(c, &x)
	if c.writes {
		return
	}
	if x > uint64(limit) {
		c.Fail("the number %d is too large", x)
		return
	}
	*v = T(x)
}

// readUvarint decodes a varint and rejects overlong encodings.
func (c *Coder) readUvarint() uint64 {
	if len(c.b) > 0 && c.b[0] < 0x80 {
		x := uint64(c.b[0])
		c.b = c.b[1:]
		return x
	}
	if c.stream != nil {
		c.fill(binary.MaxVarintLen64)
	}
	x, n := binary.Uvarint(c.b)
	if n <= 0 || n > 1 && c.b[n-1] == 0 {
		c.Fail("a number is truncated, or longer than it needs to be")
		return 0
	}
	c.b = c.b[n:]
	return x
}

// Byte encodes or decodes a single byte.
func Byte[T ~uint8](c *Coder, v *T) {
	if c.writes {
		c.b = append(c.b, byte(*v))
	} else if x := c.next(1); x != nil {
		*v = T(x[0])
	}
}

// Fixed64 encodes or decodes an integer as eight big-endian bytes.
func (c *Coder) Fixed64(v *uint64) {
	if c.writes {
		c.b = binary.BigEndian.AppendUint64(c.b, *v)
	} else if x := c.next(8); x != nil {
		*v = binary.BigEndian.Uint64(x)
	}
}

// Fixed32 encodes or decodes an integer as four big-endian bytes.
func (c *Coder) Fixed32(v *uint32) {
	if c.writes {
		c.b = binary.BigEndian.AppendUint32(c.b, *v)
	} else if x := c.next(4); x != nil {
		*v = binary.BigEndian.Uint32(x)
	}
}

// Bool encodes or decodes a Boolean as the byte 0 or 1.
func (c *Coder) Bool(v *bool) {
	if c.writes {
		x := byte(0)
		if *v {
			x = 1
		}
		c.b = append(c.b, x)
	} else if x := c.next(1); x != nil {
		*v = x[0] == 1
		if x[0] > 1 {
			c.Fail("%d is neither true nor false", x[0])
		}
	}
}

// Array encodes or decodes a fixed number of bytes, such as an id.
func (c *Coder) Array(v []byte) {
	if c.writes {
		c.b = append(c.b, v...)
	} else {
		copy(v, c.next(len(v)))
	}
}

// Text encodes or decodes a string of at most limit bytes.
func (c *Coder) Text(v *string, limit int) {
	if c.writes {
		c.b = append(binary.AppendUvarint(c.b, uint64(len(*v))), *v...)
		return
	}
	*v = string(c.next(c.readLength(limit, 1)))
}

// Bytes encodes or decodes a byte slice of at most limit bytes. The decoded slice is a copy.
func (c *Coder) Bytes(v *[]byte, limit int) {
	if c.writes {
		c.b = append(binary.AppendUvarint(c.b, uint64(len(*v))), *v...)
		return
	}
	*v = bytes.Clone(c.next(c.readLength(limit, 1)))
}

// Part encodes or decodes a byte slice. The decoded slice aliases the input; see [Coder.CloneInput].
func (c *Coder) Part(v *[]byte) {
	if c.writes {
		c.b = append(binary.AppendUvarint(c.b, uint64(len(*v))), *v...)
		return
	}
	*v = c.next(c.readLength(math.MaxInt, 1))
}

// CloneInput replaces the remaining input with a copy, so that the message can retain slices of it.
func (c *Coder) CloneInput() {
	if !c.writes {
		c.b = bytes.Clone(c.b)
	}
}

// Rest encodes or decodes all bytes up to the end of the message. The decoded slice aliases the input.
func (c *Coder) Rest(v *[]byte) {
	if c.writes {
		c.b = append(c.b, *v...)
		return
	}
	*v, c.b = c.b, nil
}

// List encodes or decodes a list of at most limit elements. size is the minimum encoded size of an element and must not
// be zero.
func List[T any](c *Coder, v *[]T, limit, size int, each func(*T, *Coder)) {
	n := c.Length(len(*v), limit, size)
	if !c.writes {
		*v = nil
		if n > 0 {
			*v = make([]T, n)
		}
	}
	for i := range *v {
		each(&(*v)[i], c)
		if c.err != nil {
			return
		}
	}
}

// Ascending fails decoding unless the elements of list are in strictly ascending order.
func Ascending[T any](c *Coder, list []T, compare func(a, b T) int) {
	for i := 1; i < len(list) && !c.writes; i++ {
		if compare(list[i-1], list[i]) >= 0 {
			c.Fail("a list is not strictly ascending")
			return
		}
	}
}

// Length encodes or decodes the length of a list, for cases that [List] does not cover. When encoding, it writes and
// returns n. When decoding, it returns the length after the same checks as in List.
func (c *Coder) Length(n, limit, size int) int {
	if c.writes {
		c.b = binary.AppendUvarint(c.b, uint64(n))
		return n
	}
	return c.readLength(limit, size)
}

// readLength decodes and validates the length of a sequence whose elements have at least size bytes.
func (c *Coder) readLength(limit, size int) int {
	n := c.readUvarint()
	if n > uint64(limit) || n > uint64(len(c.b)/size) && c.stream == nil {
		c.Fail("invalid length of %d", n)
		return 0
	}
	return int(n)
}

// next consumes n bytes. It fails and returns nil if the input is too short.
func (c *Coder) next(n int) []byte {
	if n > len(c.b) && !c.fill(n) {
		c.Fail("truncated by %d bytes", n-len(c.b))
		return nil
	}
	v := c.b[:n:n]
	c.b = c.b[n:]
	return v
}
