package input

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// BOM is the byte-order mark in UTF-8. Concatenated files have one at the start of each part.
const BOM = "\ufeff"

// ErrNotUTF8 is the error for text that is neither UTF-8 nor UTF-16 with a byte-order mark.
var ErrNotUTF8 = errors.New("the text is not UTF-8; save it as UTF-8, or convert it with iconv")

// Decoder converts text with a byte-order mark to UTF-8 without the mark, and other text with unmarked. It fails with
// [encoding.ErrInvalidUTF8] unless the result is valid.
func Decoder(unmarked transform.Transformer) transform.Transformer {
	return transform.Chain(unicode.BOMOverride(unmarked), encoding.UTF8Validator)
}

// Reader decodes UTF-8, or UTF-16 with a byte-order mark, as in [Decoder]. Its first read waits for three bytes.
func Reader(r io.Reader) io.Reader { return transform.NewReader(r, Decoder(transform.Nop)) }

// Decode is like [Reader] for a byte slice, which the result may share. The error names the line and wraps [ErrNotUTF8].
func Decode(data []byte) ([]byte, error) {
	if utf8.Valid(data) { // The bodies of requests should not be copied.
		return bytes.TrimPrefix(data, []byte(BOM)), nil
	}
	text, _, err := transform.Bytes(Decoder(transform.Nop), data)
	if err != nil {
		return nil, NotUTF8After(text)
	}
	return text, nil
}

// NotUTF8After returns the error of [Decode] for an input that is valid up to the end of text.
func NotUTF8After(text []byte) error {
	return fmt.Errorf("line %d: %w", bytes.Count(text, []byte("\n"))+1, ErrNotUTF8)
}

// StripBOM is like [Decode] for callers that validate the result. It returns invalid data unchanged.
func StripBOM(data []byte) []byte {
	if text, err := Decode(data); err == nil {
		return text
	}
	return data
}

// ReadLine returns the next line without its LF or CRLF, in a new slice. The last line needs no line break, but a line that
// an error interrupts is not returned. ReadLine fails with [ErrNotUTF8] if a [Reader] rejects the line, and stops reading
// once a line exceeds limit bytes.
func ReadLine(r *bufio.Reader, limit int) ([]byte, error) {
	var line []byte
	for {
		part, err := r.ReadSlice('\n')
		switch line = append(line, part...); {
		case len(line) > limit:
			return nil, fmt.Errorf("it is longer than %d MiB", limit>>20)
		case err == nil || err == io.EOF && len(line) > 0:
			return bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r")), nil
		case err == encoding.ErrInvalidUTF8:
			return nil, ErrNotUTF8
		case err != bufio.ErrBufferFull:
			return nil, err
		}
	}
}

// CheckUTF8 returns an error that names the first invalid byte if text is not valid UTF-8.
func CheckUTF8(text []byte) error {
	if utf8.Valid(text) {
		return nil
	}
	_, n, _ := transform.Bytes(encoding.UTF8Validator, text) // The error has no details.
	return fmt.Errorf("the text is not UTF-8: byte %d is 0x%02x", n+1, text[n])
}
