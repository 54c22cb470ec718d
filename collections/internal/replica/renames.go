package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A description cannot tell a renamed field from the removal of one field and the addition of another, and the new field would be zero
// in all stored values. Handles therefore reject such a type. Replicas accept it, because their rules must not change.

// ErrMayRename is the cause of the errors of [Schema.CheckRenames].
var ErrMayRename = errors.New("the value type both removes and adds fields")

// CheckRenames returns an error if t is not declared, and both removes and adds fields relative to every declared type. t must pass
// [Schema.CheckTypes]. Unlike that check, this one can succeed once the schema has further types.
func (s *Schema) CheckRenames(t RowType) error {
	if !s.Declared() || s.Knows(t.Digest()) {
		return nil
	}
	_, own := SplitType(t.Value)
	_, declared := descriptionsOf(s.Types)
	for _, other := range slices.Backward(declared) {
		if len(unreadFields(other, own)) == 0 || len(unreadFields(own, other)) == 0 {
			return nil
		}
	}
	latest := declared[len(declared)-1]
	removed, added := unreadFields(latest, own), unreadFields(own, latest)
	oldName := removed[0][strings.LastIndexByte(removed[0], '.')+1:]
	return fmt.Errorf("%w: it lacks %s, and %s would be zero in the stored values; to rename a field, keep its old name with a tag such as "+
		"`mosaik:%q`; to replace a field, add the new one in one release and remove the old one in the next",
		ErrMayRename, strings.Join(removed, ", "), strings.Join(added, ", "), oldName)
}
