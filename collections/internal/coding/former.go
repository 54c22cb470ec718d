package coding

import (
	"reflect"
	"regexp"
	"slices"
	"strings"
	"uuid"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// A collection keeps the encoding with which its types were declared. A handle whose program has since registered a codec for one of
// them adopts that former encoding from the schema; see codec.Former. It also adopts a declared type that lacks only the markers of
// codec.MarkRawJSON. Declaring them would make that type the latest version, so the fields of later versions would count as removed.
// Likewise, a handle with Go's uuid.UUID adopts the encoding of google/uuid. Finally, it adopts the names of type arguments, which
// replicas compare exactly; see codec.Respell.

// isRegistered reports whether a description or a type string contains a type with a registered codec.
func isRegistered(typ string) bool { return strings.Contains(typ, " as ") && isOpaque(typ) }

// hasMarkers reports whether a description has the markers of codec.MarkRawJSON.
func hasMarkers(description string) bool { return strings.Contains(description, ":json ") }

// genericOpaqueType matches the start of a generic type with binary methods or a registered codec.
var genericOpaqueType = regexp.MustCompile(`binary\([^()]*\[`)

// hasTypeArguments reports whether one of the descriptions or type strings has the type arguments of a generic type.
func hasTypeArguments(types ...string) bool {
	return slices.ContainsFunc(types, genericOpaqueType.MatchString)
}

// hasUUID reports whether t contains Go's uuid.UUID, which a collection may have stored as the type of another package.
func hasUUID(t reflect.Type) bool {
	seen := make(map[reflect.Type]bool)
	addParts(t, seen)
	return seen[reflect.TypeFor[uuid.UUID]()]
}

// KeysUnknown reports whether the handle needs a schema before it can encode a key.
func (t *Types) KeysUnknown() bool {
	return t.Current.Load() == nil || t.registeredKeys && t.examined.Load() == nil
}

// schemaVersion identifies the types of a schema, which only adds versions of the value type.
type schemaVersion struct {
	latest replica.RowType
	count  int
}

// versionOf returns the version of a declared schema.
func versionOf(s *replica.Schema) schemaVersion {
	return schemaVersion{replica.RowType{Key: s.Key, Priority: s.Priority, Value: s.Types[len(s.Types)-1]}, len(s.Types)}
}

// adoptFormer drops the registrations and the markers that a declared schema predates, and adopts its names of type arguments. It does
// not change pinned types.
func (t *Types) adoptFormer(s *replica.Schema) {
	version := versionOf(s)
	if last := t.examined.Load(); last != nil && *last == version { // a member calls this after each command
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.examined.Store(new(version))
	c := t.Current.Load()
	if t.Pinned.Load() || s.Knows(c.Digest) {
		return
	}
	key, value := formerCoder(t.key, s.Key), c.Value
	if !HasJSONValues(s) {
		value = formerCoder(t.Value, s.Types...)
	}
	t.spelling = replica.Schema{Key: s.Key, Priority: s.Priority, Types: s.Types}
	if row := t.rowOf(key, value, c.Row.Priority); row != c.Row {
		_ = t.setCodecs(key, value, row.Priority) // CheckSchema reports the mismatch
	}
}

// formerCoder returns the coder for data that is stored with some type strings.
func formerCoder(c coder, stored ...string) coder {
	for _, typ := range stored {
		_, description := replica.SplitType(typ)
		c = c.former(description)
	}
	return c
}
