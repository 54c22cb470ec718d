package coding

import (
	"errors"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// renameCheck is the result of [replica.Schema.CheckRenames] for one version of the schema.
type renameCheck struct {
	version schemaVersion
	err     error
}

// checkRenames updates the result of RenameError.
func (t *Types) checkRenames(s *replica.Schema) {
	last := t.renameCheck.Load()
	switch { // a member calls this after each command
	case !s.Declared() || s.Knows(t.Digest()):
		if last != nil {
			t.renameCheck.Store(nil)
		}
	case last == nil || last.version != versionOf(s):
		check := &renameCheck{version: versionOf(s)}
		if err := t.CheckSchema(s); errors.Is(err, replica.ErrMayRename) {
			check.err = err
		}
		t.renameCheck.Store(check)
	}
}

// RenameError returns an error if the value type may rename a field of the latest schema. The handle then decodes no value, because
// the field would read zero. A later schema can permit the type.
func (t *Types) RenameError() error {
	if check := t.renameCheck.Load(); check != nil {
		return check.err
	}
	return nil
}
