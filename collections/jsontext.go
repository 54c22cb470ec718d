package collections

import (
	"encoding/json"

	"github.com/mosaik-go/mosaik/codec"
)

// jsonCodec adapts a codec for json.RawMessage to [JSON].
type jsonText struct{ codec.Codec[json.RawMessage] }

// String returns the description. It implements fmt.Stringer for codec.Description.
func (c jsonText) String() string { return codec.Description(c.Codec) }

func (c jsonText) Append(dst []byte, v *JSON) ([]byte, error) {
	raw := json.RawMessage(*v)
	return c.Codec.Append(dst, &raw)
}

func (c jsonText) Decode(src []byte, v *JSON) error {
	var raw json.RawMessage
	err := c.Codec.Decode(src, &raw)
	*v = JSON(raw)
	return err
}

// Resolve implements codec.Resolver. A decoded value has the fields that it was written with.
func (c jsonText) Resolve(description string) (codec.Decoder[JSON], error) {
	d, err := codec.JSON(c.Name(), description)
	return jsonText{d}, err
}
