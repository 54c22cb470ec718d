package replica

import (
	"encoding/json"
	"errors"
	"slices"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// A replica looks into JSON values only if it deduplicates, because stored commands from before that treat them as opaque.

// standardJSONMark is the first type of a collection whose Go handles convert JSON values as encoding/json does; see decision 19. No
// value has this type. Replicas accept it as a compatible version of jsonvalue.Type.
const standardJSONMark = jsonvalue.Codec + " ?" + jsonvalue.Description

// StandardJSON reports whether the collection was created with [StandardJSONOps].
func (s *Schema) StandardJSON() bool { return s.Declared() && s.Types[0] == standardJSONMark }

// StandardJSONOps returns the declaration of t, which must have JSON values, for a new collection. If another declaration precedes
// it, the mark is not the first type and has no effect.
func StandardJSONOps(t RowType, capacity uint64) []Op {
	return declareOps(t, capacity, standardJSONMark, t.Value)
}

// ValueTypes returns the types that values can have.
func (s *Schema) ValueTypes() []string {
	if i := slices.Index(s.Types, standardJSONMark); i >= 0 && len(s.Types) == 2 {
		return s.Types[1-i : 2-i]
	}
	return s.Types
}

// sumJSON implements Sum for JSON values.
func sumJSON(a, b, limit string) (string, Problem) {
	sum, err := jsonvalue.Add(a, b)
	switch {
	case errors.Is(err, jsonvalue.ErrNotNumber), limit != "" && adders[limit] == nil:
		return "", NotNumbers
	case err != nil, limit != "" && !HoldsJSON(limit, sum):
		return "", Overflow
	default:
		return sum, None
	}
}

// HoldsJSON reports whether the type typ, which is a TypeString, can hold a JSON value.
func HoldsJSON(typ, value string) bool {
	c, err := codec.LenientJSON(SplitType(typ))
	if text := json.RawMessage(value); err == nil {
		_, err = c.Append(nil, &text)
	}
	return err == nil
}

// canRemove reports whether the writer of a Remove, PopMin or PopMax can hold the value that the operation would remove.
// If it cannot, canRemove sets the result's Problem to [Undecodable].
func (r *Replica) canRemove(stored Value, op *operation, typ uint16, res *Result) bool {
	if op.value != "" && r.Deduplicates() && r.schema.Type(stored.Type) == jsonvalue.Type && !HoldsJSON(op.value, stored.Data) {
		res.Problem = Undecodable
		return false
	}
	return r.schema.canDecode(stored, typ, res)
}
