package streams

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// ConsumeJSON is like [Consume], for programs that do not have the Go type of the items. The consumer receives each
// item as JSON, regardless of the producer's type; [codec.JSON] documents the format. If a producer's items cannot be
// converted to JSON, the consumer's Status lists the producer in Refused, with the reason.
//
// All options for consumers apply, except [WithCodec].
func ConsumeJSON(net *mosaik.Network, name string, opts ...Option) (*Consumer[json.RawMessage], error) {
	s, err := applyOptions(consuming, true, append(opts[:len(opts):len(opts)], Named(name)))
	if err != nil {
		return nil, err
	}
	if s.codec != nil {
		return nil, errors.New("streams: WithCodec cannot be used with ConsumeJSON: the producers determine the item type")
	}
	s.codec = codec.Codec[json.RawMessage](anyTypeCodec{codec.Must(codec.JSON(wire.AnyType.Codec, wire.AnyType.Description))})
	return consume[json.RawMessage](net, s)
}

// anyTypeCodec is the codec of consumers that receive items of any type as JSON. It embeds the codec for strings, which
// is the type that such a consumer requests first.
type anyTypeCodec struct{ codec.Codec[json.RawMessage] }

// String returns the description of the type.
func (c anyTypeCodec) String() string { return codec.Description(c.Codec) }

// ResolveFormat implements [codec.FormatResolver].
func (anyTypeCodec) ResolveFormat(name, description string) (codec.Decoder[json.RawMessage], error) {
	return codec.JSON(name, description)
}

// stringCodec is the default codec for strings.
var stringCodec = codec.Must(codec.For[string]())

// untypedCodec is the codec for arbitrary JSON values.
var untypedCodec = codec.Must(codec.JSON("binary/1", "binary(stream.document)"))

// jsonType is an item type together with the codec that converts JSON to it.
type jsonType struct {
	wire.Schema
	codec codec.Codec[json.RawMessage]
	// optional is the result of withOptionalFields. Only jsonSink.itemType sets it.
	optional *jsonType
}

func newJSONType(c codec.Codec[json.RawMessage]) *jsonType {
	return &jsonType{Codec: c.Name(), Fingerprint: c.Fingerprint(), Description: codec.Description(c), codec: c}
}

// jsonTypeFor returns the jsonType for another program's codec name and type description.
func jsonTypeFor(name, description string) (*jsonType, error) {
	c, err := codec.JSON(name, description)
	if err != nil {
		return nil, err
	}
	return newJSONType(c), nil
}

// withOptionalFields returns the type in which the fields of types with binary methods are pointers, so that JSON may
// omit them; see [codec.Optional]. It returns nil if there are no such fields.
func (t *jsonType) withOptionalFields() *jsonType {
	description := codec.Optional(t.Description)
	if t.Codec != "postcard/1" || description == t.Description {
		return nil
	}
	optional, err := jsonTypeFor(t.Codec, description)
	if err != nil {
		return nil
	}
	return optional
}

// encode encodes a JSON item. An error names the offending field.
func (t *jsonType) encode(item json.RawMessage) ([]byte, error) {
	return t.codec.Append(make([]byte, 0, len(item)), &item)
}

// encodeText encodes an item that may lack JSON quotes; see [JSONProducer.SendText].
func (t *jsonType) encodeText(text string) ([]byte, error) {
	isBytes := t.Description == "[]u8" || t.Codec == "raw/1"
	if !isBytes {
		text = string(input.StripBOM([]byte(text)))
	}
	if t.Codec == stringCodec.Name() && t.Fingerprint == stringCodec.Fingerprint() {
		if err := input.CheckUTF8([]byte(text)); err != nil {
			return nil, err
		}
		return stringCodec.Append(make([]byte, 0, len(text)+binary.MaxVarintLen32), &text)
	}
	start := strings.TrimLeft(text, " \t\r\n")
	switch {
	case strings.HasPrefix(start, `"`), strings.HasPrefix(start, "["):
	case isBytes && start != "null":
		return t.encode(json.RawMessage(`"` + base64.StdEncoding.EncodeToString([]byte(text)) + `"`))
	case !strings.HasPrefix(start, "{") && !json.Valid([]byte(text)):
		if err := input.CheckUTF8([]byte(text)); err != nil {
			return nil, err
		}
		quoted, err := json.Marshal(text)
		if err != nil {
			return nil, fmt.Errorf("quote the text: %w", err)
		}
		return t.encode(quoted)
	}
	return t.encode(json.RawMessage(text))
}
