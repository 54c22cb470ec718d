package codec

import (
	"errors"
	"reflect"
)

var errHidden = errors.New("has the tag `json:\"-\"`")

// isHiddenFromJSON reports whether only a json tag excludes a field.
func isHiddenFromJSON(f reflect.StructField) bool {
	return f.Tag.Get("json") == "-" && f.Tag.Get("mosaik") == "" && f.Name != "_"
}

// hiddenFieldError returns the error for a field that only a json tag excludes. Data that was stored before such fields were rejected
// has the field. A log, a snapshot or a key does not open without it, so the error offers to exclude only a field that has no encoding.
func (b *shapeBuilder) hiddenFieldError(f reflect.StructField, key bool, path string) error {
	if _, err := b.build(f.Type, key, path); err != nil && !errors.Is(err, errHidden) {
		return pathError(path, "has the tag `json:\"-\"`, which mosaik ignores, and has no encoding; add the tag `mosaik:\"-\"` to exclude it")
	}
	return pathError(path, "%w, but would be sent and shown to clients; add the tag `mosaik:%q` to keep it, "+
		"or see \"Exclude a field\" in docs/guide/types.md", errHidden, f.Name)
}
