package functions

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/id"
)

// streamPrefix precedes the response type of a streaming function on the wire.
const streamPrefix = "several "

func isStream(response string) bool { return strings.HasPrefix(response, streamPrefix) }

func trimStreamPrefix(response string) string { return strings.TrimPrefix(response, streamPrefix) }

// typeString returns the wire form of a type: the name of the codec, a space and the type description.
func typeString[T any](c codec.Codec[T]) string { return c.Name() + " " + codec.Description(c) }

func splitType(text string) (codec, description string) {
	codec, description, _ = strings.Cut(text, " ")
	return codec, description
}

// optionalType returns the type string in which the fields of types with binary methods are pointers, so that JSON may
// omit them; see [codec.Optional]. It returns typ if there are no such fields.
func optionalType(typ string) string {
	name, description := splitType(typ)
	if optional := codec.Optional(description); optional != description {
		if _, err := codec.Compare(description, optional); err == nil {
			return name + " " + optional
		}
	}
	return typ
}

// digest returns the number that identifies an error type on the wire. It is never zero, because zero means no type.
func digest(text string) uint64 {
	sum := blake3.Sum256([]byte(text))
	return binary.LittleEndian.Uint64(sum[:]) | 1
}

// ErrTypeMismatch reports that the caller's types are incompatible with the function's types. That includes two versions
// of the request or the response that each have a field that the other lacks, as after a rename; see
// [codec.CheckRenames]. The function was not called.
var ErrTypeMismatch = errors.New("functions: type mismatch")

// decoderFor returns a decoder for values that another program has encoded with the given type string.
func decoderFor[T any](own codec.Codec[T], text string) (codec.Decoder[T], error) {
	if text == typeString(own) {
		return own, nil
	}
	name, description := splitType(text)
	if name != own.Name() {
		return nil, fmt.Errorf("it is written as %s and read as %s", text, typeString(own))
	}
	d, err := codec.Resolve(own, description)
	if err != nil {
		return nil, err
	}
	return d, codec.CheckRenames(description, codec.Description(own))
}

// checkResponseType returns an error if a caller that expects the type wanted cannot decode responses of the type
// response, or might read a renamed field as zero.
func checkResponseType(response, wanted string) error {
	if response == wanted {
		return nil
	}
	if isStream(response) != isStream(wanted) {
		return fmt.Errorf("the response is %s, but the caller expects %s", describeResponse(response), describeResponse(wanted))
	}
	name, from := splitType(trimStreamPrefix(response))
	other, to := splitType(trimStreamPrefix(wanted))
	if name != other {
		return fmt.Errorf("the response is encoded as %s, but the caller expects %s", name, other)
	}
	_, err := codec.Compare(from, to)
	if err == nil {
		err = codec.CheckRenames(from, to)
	}
	if err != nil {
		return fmt.Errorf("the response: %w", err)
	}
	return nil
}

func describeResponse(response string) string {
	if isStream(response) {
		return "a stream of items"
	}
	return "a single value"
}

// idOf returns the id of the named function.
func idOf(name string) id.ID { return id.ID{}.Derive([]byte("mosaik function"), []byte(name)) }
