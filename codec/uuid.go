package codec

import (
	"encoding/base64"
	"fmt"
	"reflect"
	"strings"
	stduuid "uuid"

	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Go's uuid.UUID has no binary methods, so it is encoded as an array. The types of google/uuid and gofrs/uuid have the same name and
// the same bytes, but their binary methods give them a length prefix and another description.

var uuidType = reflect.TypeFor[stduuid.UUID]()

// binaryUUID gives Go's type the encoding and the description of the other types.
var binaryUUID = &registration{
	name:    "RegisterUUID",
	marshal: func(v any) ([]byte, error) { return v.(*stduuid.UUID)[:], nil },
	unmarshal: func(src []byte, v any) error {
		if len(src) != uuidType.Len() {
			return fmt.Errorf("a UUID has %d bytes, not %d", uuidType.Len(), len(src))
		}
		*v.(*stduuid.UUID) = stduuid.UUID(src)
		return nil
	},
}

// RegisterUUID gives Go's uuid.UUID the encoding of the type UUID in github.com/google/uuid. A program that has replaced that package
// then works beside its earlier versions. Stored data does not need the call; see [Former].
//
// Programs that use Go's type reject each other unless all or none of them call RegisterUUID. Like [Register], it panics if a codec
// that contains the type has already been created, so call it in an init function.
func RegisterUUID() {
	if err := register(uuidType, reflect.PointerTo(uuidType), binaryUUID); err != nil {
		panic(fmt.Errorf("codec: cannot register %v: %w", uuidType, err))
	}
}

// withBinaryUUIDs returns a copy of c that uses binaryUUID. It reports whether that is a change that may suit a description.
func (c config) withBinaryUUIDs(description string) (_ config, mayHelp bool) {
	mayHelp = !c.readsBinaryUUIDs && strings.Contains(description, "binary("+uuidType.String()+")")
	c.readsBinaryUUIDs = true
	c.strict = c.strict || wirefmt.PlainType(description) != description // Strict has ignored a type whose UUIDs were arrays
	return c, mayHelp
}

// mixesUUIDs reports whether the shapes may be the two encodings of a UUID.
func (m match) mixesUUIDs() bool {
	isBinary := func(s *shape) bool { return s.kind == kBinary && s.name == uuidType.String() }
	return (isBinary(m.from) && mayBeUUID(m.to)) || (mayBeUUID(m.from) && isBinary(m.to))
}

// mayBeUUID reports whether s has the description of Go's type.
func mayBeUUID(s *shape) bool { return s.kind == kRaw && s.len == uuidType.Len() && s.elem.kind == kU8 }

// exportedUUID returns the bytes of an array with the shape s, if text is the JSON of a UUID with binary methods.
func exportedUUID(s *shape, text string) ([]byte, bool) {
	data, hasPrefix := strings.CutPrefix(text, jsonvalue.OpaquePrefix)
	raw, err := base64.StdEncoding.DecodeString(data)
	return raw, hasPrefix && err == nil && mayBeUUID(s) && len(raw) == s.len
}
