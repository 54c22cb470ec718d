package records

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/spool"
)

// bufferSize is the size of a read from a spool, in bytes.
const bufferSize = 64 << 10

// source is a copy of the input that can be read several times.
type source struct {
	spool   spool.Buffer
	written int64
	size    int64 // excludes the Ctrl-Z with which DOS programs end a file
	ends    lineEnds
}

// Write implements io.Writer.
func (s *source) Write(p []byte) (int, error) {
	if n := len(bytes.TrimRight(p, "\x1a")); n > 0 {
		s.size = s.written + int64(n)
	}
	s.written += int64(len(p))
	s.ends.count(p)
	return s.spool.Write(p)
}

// open returns a reader of the text, in which lines end with LF or CRLF.
func (s *source) open() *bufio.Reader {
	r := io.LimitReader(s.spool.Reader(), s.size)
	if s.ends.areCR() {
		r = &crReader{in: r}
	}
	return bufio.NewReaderSize(r, bufferSize)
}

// checkEncoding fails unless the text is UTF-8. It does not buffer lines, because a JSON array can be a single line.
func (s *source) checkEncoding() error {
	var invalid error // reported at the end of the line, unless that has a NUL byte
	for in, line, offset := s.open(), 1, 0; ; {
		r, size, err := in.ReadRune()
		switch {
		case invalid != nil && (err != nil || r == '\n'):
			return fmt.Errorf(`line %d: %w; save the file as UTF-8 ("CSV UTF-8" in Excel)`, line, invalid)
		case err != nil:
			return ignoreEOF(err)
		case r == 0:
			return fmt.Errorf("line %d has a NUL byte, so the input is not text, or is UTF-16 without a byte-order mark; save it as CSV or JSON in UTF-8", line)
		case r == '\n':
			line, offset = line+1, 0
		case r == utf8.RuneError && size == 1 && invalid == nil:
			_ = in.UnreadRune() // The byte is buffered, so neither call can fail.
			b, _ := in.ReadByte()
			invalid = input.InvalidUTF8(offset, b)
		default:
			offset += size
		}
	}
}

func ignoreEOF(err error) error {
	if err == io.EOF {
		return nil
	}
	return err
}

// cursor follows a decoder through the text, to find the positions and the characters that the decoder does not report.
type cursor struct {
	in     *bufio.Reader
	offset int64
	// line, column and byteColumn count from 1. column counts runes.
	line, column, byteColumn int
}

func (s *source) newCursor() *cursor { return &cursor{in: s.open(), line: 1, column: 1, byteColumn: 1} }

// skipWhile advances while skip returns true, and returns the byte at which it has stopped. The error is io.EOF at the end.
func (c *cursor) skipWhile(skip func(next byte) bool) (byte, error) {
	for {
		b, err := c.in.ReadByte()
		switch {
		case err != nil:
			return 0, err
		case !skip(b):
			return b, c.in.UnreadByte()
		case b == '\n':
			c.line, c.column, c.byteColumn = c.line+1, 1, 0
		case utf8.RuneStart(b):
			c.column++
		}
		c.offset++
		c.byteColumn++
	}
}

// seek advances to a byte of a line, and returns that byte. It returns zero at the end of the text.
func (c *cursor) seek(line, byteColumn int) (byte, error) {
	b, err := c.skipWhile(func(byte) bool { return c.line < line || c.line == line && c.byteColumn < byteColumn })
	return b, ignoreEOF(err)
}
