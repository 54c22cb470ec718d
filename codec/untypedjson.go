package codec

import (
	"encoding/json"
	"fmt"

	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// untypedJSON is the description of values that are arbitrary JSON documents, stored as they are. The mosaik command
// writes them with --format json, and collections with JSON values have this type. It is part of the protocol.
const untypedJSON = jsonvalue.Description

// untypedJSONCodec is the codec for untypedJSON.
type untypedJSONCodec struct{}

// Name implements [Codec].
func (untypedJSONCodec) Name() string { return "binary/1" }

// Fingerprint implements [Codec].
func (untypedJSONCodec) Fingerprint() [32]byte { return fingerprint(untypedJSON) }

// String returns the description.
func (untypedJSONCodec) String() string { return untypedJSON }

// Append implements [Codec].
func (untypedJSONCodec) Append(dst []byte, v *json.RawMessage) ([]byte, error) {
	if err := checkJSON(*v); err != nil {
		return dst, fmt.Errorf("%w: %w", ErrValue, err)
	}
	return append(dst, *v...), nil
}

// Decode implements [Codec].
func (untypedJSONCodec) Decode(src []byte, v *json.RawMessage) error {
	if err := checkJSON(src); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	*v = append(json.RawMessage(nil), src...)
	return nil
}

func checkJSON(text []byte) error {
	if err := input.CheckUTF8(text); err != nil {
		return err
	}
	if !json.Valid(text) {
		return fmt.Errorf("not a JSON value: %.60q", text)
	}
	return nil
}
