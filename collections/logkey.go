package collections

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// admissibleKeys returns the keys with which a claim may admit items. Members of v0.4 give logread.MissingKey to an item whose field has
// another case, and the items of one key must never be open under two hashes. Such items therefore get their own key only in
// replica.Format5, and only once the earlier items with logread.MissingKey have finished.
func admissibleKeys(ctx context.Context, m *member, group string, keys []uint64, inexact []int) ([]uint64, error) {
	supported, err := m.supportsFormat5(ctx)
	if supported && !m.instance.hasFormat(replica.Format5) {
		_, err = m.group.Execute(ctx, replica.Command{Format: replica.Format5})
	}
	if !supported || err != nil {
		for _, i := range inexact {
			keys[i] = logread.MissingKey
		}
		return keys, err
	}
	m.inspect(func(sm *stateMachine) {
		if w := sm.data.Log().Workers(group); w != nil && w.HasOpenFromEarlierFormat(logread.MissingKey) {
			keys = keys[:inexact[0]]
		}
	})
	return keys, nil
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
