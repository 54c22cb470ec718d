package codec

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/jsonvalue"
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
	return v, jsonvalue.CheckSurrogates(text)
}
