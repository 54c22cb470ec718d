package stream

import (
	"encoding/json"

	"github.com/mosaik-go/mosaik/codec"
)

// displayCodec decodes items of any type for printing. It passes strings through unchanged and converts all other types
// to JSON.
type displayCodec struct{ text codec.Codec[string] }

// Name implements codec.Codec.
func (c displayCodec) Name() string { return c.text.Name() }

// Fingerprint implements codec.Codec.
func (c displayCodec) Fingerprint() [32]byte { return c.text.Fingerprint() }

// String returns the schema description of the string type.
func (c displayCodec) String() string { return codec.Description(c.text) }

// Append implements codec.Codec.
func (c displayCodec) Append(dst []byte, v *json.RawMessage) ([]byte, error) {
	line := string(*v)
	return c.text.Append(dst, &line)
}

// Decode implements codec.Codec.
func (c displayCodec) Decode(src []byte, v *json.RawMessage) error {
	var line string
	err := c.text.Decode(src, &line)
	*v = json.RawMessage(line)
	return err
}

// ResolveFormat implements codec.FormatResolver.
func (c displayCodec) ResolveFormat(name, description string) (codec.Decoder[json.RawMessage], error) {
	if name == c.Name() && description == c.String() {
		return c, nil
	}
	return codec.JSON(name, description)
}
