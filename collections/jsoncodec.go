package collections

import (
	"encoding/json"

	"github.com/mosaik-go/mosaik/codec"
)

// jsonCodec adapts a codec for json.RawMessage to [JSON].
type jsonCodec struct{ codec.Codec[json.RawMessage] }

// String returns the description. It implements fmt.Stringer for codec.Description.
func (c jsonCodec) String() string { return codec.Description(c.Codec) }

func (c jsonCodec) Append(dst []byte, v *JSON) ([]byte, error) {
	raw := json.RawMessage(*v) // not nil, so that an empty text is an error
	return c.Codec.Append(dst, &raw)
}

func (c jsonCodec) Decode(src []byte, v *JSON) error {
	var raw json.RawMessage
	err := c.Codec.Decode(src, &raw)
	*v = JSON(raw)
	return err
}

// Resolve implements codec.Resolver. A decoded value has the fields that it was written with.
func (c jsonCodec) Resolve(description string) (codec.Decoder[JSON], error) {
	d, err := codec.JSON(c.Name(), description)
	return jsonCodec{d}, err
}
