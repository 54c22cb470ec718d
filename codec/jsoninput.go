package codec

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/mosaik-go/mosaik/internal/input"
)

// readJSON parses a single JSON value and keeps numbers as json.Number. It rejects input that encoding/json would
// replace with U+FFFD, because distinct keys could otherwise become equal.
func readJSON(text []byte) (v any, err error) {
	if err := input.CheckUTF8(text); err != nil {
		return nil, err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		return nil, fmt.Errorf("not JSON: %w", err)
	}
	if _, err := d.Token(); err != io.EOF {
		return nil, errors.New("not JSON: input has more than one value")
	}
	return v, checkSurrogates(text)
}

// checkSurrogates returns an error if the valid JSON in text contains an unpaired UTF-16 surrogate escape. Programs
// that truncate strings can produce these.
func checkSurrogates(text []byte) error {
	for {
		at := bytes.IndexByte(text, '\\')
		if at < 0 {
			return nil
		}
		text = text[at:]
		switch half := surrogate(text); {
		case half == 0:
			text = text[2:] // The JSON is valid, so a character follows the backslash.
		case half < 0xdc00 && surrogate(text[6:]) >= 0xdc00:
			text = text[12:]
		default:
			return fmt.Errorf("string contains an unpaired surrogate: %s", text[:6])
		}
	}
}

// surrogate returns the UTF-16 surrogate that is escaped at the start of text, or zero if there is none.
func surrogate(text []byte) uint64 {
	if len(text) < 6 || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	if r, err := strconv.ParseUint(string(text[2:6]), 16, 16); err == nil && r >= 0xd800 && r < 0xe000 {
		return r
	}
	return 0
}
