package input

import (
	"bytes"
	"fmt"
	"io"
	"unicode/utf8"

	utf "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Reader returns a reader that removes a leading byte-order mark and converts UTF-16 with such a mark to UTF-8. All
// other input passes through unchanged. Unless the first byte can start a mark, the reader does not wait for more
// input.
func Reader(r io.Reader) io.Reader { return &reader{in: r} }

// StripBOM is like [Reader] for a byte slice. It returns text itself if there is no byte-order mark.
func StripBOM(text []byte) []byte {
	if len(text) == 0 || !startsBOM(text[0]) {
		return text
	}
	out, _, _ := transform.Bytes(utf.BOMOverride(transform.Nop), text) // the decoders replace invalid input
	return out
}

func startsBOM(b byte) bool { return b == 0xef || b == 0xfe || b == 0xff }

type reader struct {
	in      io.Reader
	started bool
}

// Read implements io.Reader.
func (r *reader) Read(b []byte) (int, error) {
	if r.started || len(b) == 0 {
		return r.in.Read(b)
	}
	n, err := r.in.Read(b)
	if n == 0 {
		return 0, err
	}
	r.started = true
	if !startsBOM(b[0]) {
		return n, err
	}
	r.in = transform.NewReader(io.MultiReader(bytes.NewReader(bytes.Clone(b[:n])), r.in), utf.BOMOverride(transform.Nop))
	return r.in.Read(b)
}

// CheckUTF8 returns an error if text is not valid UTF-8. The error names the first invalid byte and the probable
// encoding.
func CheckUTF8(text []byte) error {
	if utf8.Valid(text) {
		return nil
	}
	at := 0
	for {
		r, size := utf8.DecodeRune(text[at:])
		if r == utf8.RuneError && size == 1 {
			break
		}
		at += size
	}
	return InvalidUTF8(at, text[at])
}

// InvalidUTF8 returns the error of [CheckUTF8] for the invalid byte b at an offset.
func InvalidUTF8(offset int, b byte) error {
	hint := ""
	if r := windows1252(b); r != utf8.RuneError {
		hint = fmt.Sprintf("; in Windows-1252 or Latin-1 it is %c", r)
	}
	return fmt.Errorf("the text is not UTF-8: byte %d is 0x%02x%s", offset+1, b, hint)
}
