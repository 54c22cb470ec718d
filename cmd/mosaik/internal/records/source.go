package records

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/runes"
	"golang.org/x/text/transform"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/spool"
)

// bufferSize is the size of a read from a spool, in bytes.
const bufferSize = 64 << 10

// maxRecordBytes limits the text of a row or an object, which is held in memory. It allows for an element in Base64.
const maxRecordBytes = 2 * groups.MaxCallBytes

var errTooLarge = fmt.Errorf("the record is larger than %d MiB; check for a quote that is not closed", maxRecordBytes>>20)

// source is a copy of the input in UTF-8 that can be read several times.
type source struct{ spool spool.Buffer }

// load decodes and copies the input. It removes the byte-order marks of concatenated files, and the Ctrl-Z with which DOS
// programs end a file. An empty name means UTF-8.
func (s *source) load(in io.Reader, name string) error {
	var unmarked transform.Transformer = transform.Nop
	if name != "" {
		e, err := htmlindex.Get(name)
		if err != nil {
			return fmt.Errorf("--encoding: %q is unknown; use a name such as windows-1252, macintosh, shift_jis or utf-16le", name)
		}
		if e != unicode.UTF8 { // input.Decoder checks UTF-8, in which the replacement character is valid.
			unmarked = transform.Chain(e.NewDecoder(), runes.Map(replacementToNUL))
		}
	}
	r := bufio.NewReaderSize(transform.NewReader(in, input.Decoder(unmarked)), bufferSize)
	for line, previous := 1, byte('\n'); ; {
		part, err := r.Peek(bufferSize)
		if err == nil { // Neither a byte-order mark nor CRLF may be split between two parts.
			part = part[:cmp.Or(bytes.LastIndexByte(part, '\n')+1, bytes.LastIndexByte(part, '\r')+1, len(part))]
		}
		_, _ = r.Discard(len(part)) // The bytes are buffered.
		text, _, hasNUL := bytes.Cut(part, []byte{0})
		line += bytes.Count(text, []byte("\n")) + bytes.Count(text, []byte("\r")) - bytes.Count(text, []byte("\r\n"))
		if hasNUL || err == encoding.ErrInvalidUTF8 {
			return fmt.Errorf(`line %d has a NUL byte or is not %s; save the file as UTF-8 ("CSV UTF-8" in Excel), `+
				"or name its encoding with --encoding, such as windows-1252 or utf-16le", line, cmp.Or(name, "UTF-8"))
		}
		if previous == '\n' {
			text = bytes.TrimPrefix(text, []byte(input.BOM))
		}
		text = bytes.ReplaceAll(text, []byte("\n"+input.BOM), []byte("\n"))
		if err != nil {
			s.spool.Append(bytes.TrimRight(text, "\x1a"))
			return ignoreEOF(err)
		}
		s.spool.Append(text)
		previous = part[len(part)-1]
	}
}

// replacementToNUL makes load reject the bytes that an encoding lacks, which its decoder replaces without an error.
func replacementToNUL(r rune) rune {
	if r == utf8.RuneError {
		return 0
	}
	return r
}

func (s *source) open() *bufio.Reader { return bufio.NewReaderSize(s.spool.Reader(), bufferSize) }

// recordLimiter keeps a JSON decoder from buffering more than one record of the maximum size.
type recordLimiter struct {
	in    io.Reader
	read  int64 // the number of bytes that Read has returned
	start int64 // the offset of the current record, which the caller advances
}

// Read implements io.Reader.
func (l *recordLimiter) Read(p []byte) (int, error) {
	left := l.start + maxRecordBytes + 1 - l.read // A decoder needs one more read to find the end of the input.
	if left <= 0 {
		return 0, errTooLarge
	}
	n, err := l.in.Read(p[:min(int64(len(p)), left)])
	l.read += int64(n)
	return n, err
}

func ignoreEOF(err error) error {
	if err == io.EOF {
		return nil
	}
	return err
}

// cursor follows a JSON decoder through the text, to find the positions and the characters that the decoder does not report.
type cursor struct {
	in     *bufio.Reader
	offset int64
	// line and column count from 1. column counts runes.
	line, column int
}

func (s *source) newCursor() *cursor { return &cursor{in: s.open(), line: 1, column: 1} }

// skipWhile advances while skip returns true, and returns the byte at which it has stopped. The error is io.EOF at the end.
func (c *cursor) skipWhile(skip func(next byte) bool) (byte, error) {
	for {
		b, err := c.in.ReadByte()
		switch {
		case err != nil:
			return 0, err
		case !skip(b):
			return b, c.in.UnreadByte()
		}
		c.pass(b)
	}
}

// skipTo advances to an offset within the text.
func (c *cursor) skipTo(offset int64) error {
	for c.offset < offset {
		part, err := c.in.Peek(int(min(offset-c.offset, bufferSize)))
		if err != nil {
			return err
		}
		c.pass(part...)
		_, _ = c.in.Discard(len(part)) // The bytes are buffered.
	}
	return nil
}

// pass moves the position beyond text.
func (c *cursor) pass(text ...byte) {
	line, column := c.line, c.column
	for _, b := range text {
		switch {
		case b == '\n':
			line, column = line+1, 1
		case utf8.RuneStart(b):
			column++
		}
	}
	c.offset, c.line, c.column = c.offset+int64(len(text)), line, column
}
