package collections

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// The key of an item in an ordered worker group is the JSON text of one of its fields. Any member can compute it from the
// schema, so appenders need not know the groups.

// A lookahead covers at most lookaheadItems items and about lookaheadBytes bytes.
const (
	lookaheadItems = 512
	lookaheadBytes = 256 << 10
)

// missingKey is the key of the items that lack the field.
var missingKey, _ = hashField(nil, nil)

// keys returns the hashes of the keys of consecutive items. It returns at least the item at from, and stops before to. inexact
// holds the indexes of the items whose field has another case.
func (v *logView) keys(field string, from, to uint64) (keys []uint64, inexact []int, err error) {
	records, err := v.Records(v.read, from, to, lookaheadBytes)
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
		if !known && r.Type > 0 && int(r.Type) <= len(v.types) {
			d, _ = codec.JSON(replica.SplitType(v.types[r.Type-1]))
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

// admissibleKeys returns the keys with which a claim may admit items. Members of v0.4 give missingKey to an item whose field has
// another case, and the items of one key must never be open under two hashes. Such items therefore get their own key only in
// replica.Format5, and only once the earlier items with missingKey have finished.
func admissibleKeys(ctx context.Context, m *member, group string, keys []uint64, inexact []int) ([]uint64, error) {
	supported, err := supportsFormat5(ctx, m)
	if supported && m.instance.format.Load() == 0 {
		_, err = m.group.Execute(ctx, replica.Command{Format: replica.Format5})
	}
	if !supported || err != nil {
		for _, i := range inexact {
			keys[i] = missingKey
		}
		return keys, err
	}
	m.inspect(func(sm *stateMachine) {
		if w := sm.data.Log().Workers(group); w != nil && w.HasOpenFromEarlierFormat(missingKey) {
			keys = keys[:inexact[0]]
		}
	})
	return keys, nil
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

// checkField returns an error if the handle's type cannot have a field, so that a misspelled name does not give all items the
// same key.
func (l *logCore) checkField(ctx context.Context, field string) error {
	if err := l.role.prepare(ctx); err != nil {
		return err
	}
	own := l.coll.types.current.Load()
	if own == nil {
		return nil
	}
	text, err := codec.JSONSchema(replica.SplitType(own.row.Value))
	if err != nil {
		return rejected(fmt.Errorf("OrderBy: the items have no JSON form: %w", err))
	}
	for name := range strings.SplitSeq(field, ".") {
		var schema struct {
			Type       any
			Properties map[string]json.RawMessage
		}
		_ = json.Unmarshal(text, &schema) // a schema that is not an object allows any field
		_, hasType := schema.Type.(string)
		switch next, ok := schema.Properties[name]; {
		case ok:
			text = next
		case len(schema.Properties) > 0:
			return rejected(fmt.Errorf("OrderBy: there is no field %q, only %s", name, strings.Join(slices.Sorted(maps.Keys(schema.Properties)), ", ")))
		case hasType && schema.Type != "object":
			return rejected(fmt.Errorf("OrderBy: there is no field %q, because the JSON form is of type %s", name, schema.Type))
		default:
			return nil
		}
	}
	return nil
}
