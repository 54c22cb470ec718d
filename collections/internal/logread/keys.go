package logread

import (
	"encoding/json"
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// The key of an item in an ordered worker group is the JSON text of one of its fields. Any member can compute it from the
// schema, so appenders need not know the groups.

// A lookahead covers at most LookaheadItems items and about lookaheadBytes bytes.
const (
	LookaheadItems = 512
	lookaheadBytes = 256 << 10
)

// MissingKey is the key of the items that lack the field.
var MissingKey, _ = hashField(nil, nil)

// Keys returns the hashes of the keys of consecutive items. It returns at least the item at from, and stops before to. inexact
// holds the indexes of the items whose field has another case.
func (v *View) Keys(field string, from, to uint64) (keys []uint64, inexact []int, err error) {
	records, err := v.Records(v.Read, from, to, lookaheadBytes)
	if err != nil {
		return nil, nil, err
	}
	path := strings.Split(field, ".")
	keys = make([]uint64, 0, to-from)
	decoders := make(map[uint16]codec.Codec[json.RawMessage], 1)
	for r, item := range records.Items() {
		if item.Offset < from {
			continue
		}
		if item.Offset == to {
			break
		}
		d, known := decoders[r.Type]
		if !known && r.Type > 0 && int(r.Type) <= len(v.Types) {
			d = documentCodec(v.Types[r.Type-1])
			decoders[r.Type] = d
		}
		var document json.RawMessage
		if d == nil || d.Decode(item.Value, &document) != nil {
			document = nil // the item has no fields
		}
		key, exact := hashField(document, path)
		if !exact {
			inexact = append(inexact, len(keys))
		}
		keys = append(keys, key)
	}
	return keys, inexact, nil
}

// documentCodec returns the codec for the JSON that is hashed, or nil if the type has no JSON form. The hashes are stored, so that form
// must not change.
func documentCodec(typ string) codec.Codec[json.RawMessage] {
	c, _ := codec.BareJSON(replica.SplitType(typ))
	return c
}

// hashField hashes the text of a nested field of a JSON document. A missing field is the same as null. The hash is stored in
// logs and must not change. A collision only makes two keys wait for each other. exact is false if a name has matched in another case.
func hashField(document json.RawMessage, path []string) (hash uint64, exact bool) {
	exact = true
	for _, name := range path {
		var fields map[string]json.RawMessage
		_ = json.Unmarshal(document, &fields) // other values than objects have no fields
		document = fields[name]
		if document != nil {
			continue
		}
		for _, other := range slices.Sorted(maps.Keys(fields)) {
			if strings.EqualFold(other, name) {
				document, exact = fields[other], false
				break
			}
		}
	}
	if document == nil || string(document) == "null" {
		document, exact = json.RawMessage("null"), true
	}
	h := fnv.New64a()
	h.Write(document)
	return h.Sum64(), exact
}
