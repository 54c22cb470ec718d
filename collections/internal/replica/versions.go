package replica

import (
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/codec"
)

// mergeFields needs a declared type that can hold the fields of both values, and the rules of replicas must not change. Writers
// therefore declare up to two companions with a new version of the value type; see decision 51. Replicas do not use this file to
// apply commands.

// maxCompanions is the number of types that companions can return.
const maxCompanions = 2

// lacksRoom reports whether a schema with these types is too full for companions.
func lacksRoom(types []string) bool { return len(types)+maxCompanions > maxTypes }

// companions returns the types that a schema needs besides its types, or empty strings. superset has the fields of all types.
// optional is the last type with pointers for the added fields that have binary methods, so that JSON writers can omit them.
func companions(types []string) (superset, optional string) {
	format, all := descriptionsOf(types)
	latest := all[len(all)-1]
	if len(all) == 1 || lacksRoom(types) {
		return "", ""
	}
	if text := codec.Optional(latest, all...); text != latest {
		optional, all = TypeString(format, text), append(all, text)
	}
	text, err := codec.Superset(all...)
	if err != nil {
		return "", optional
	}
	text = codec.Optional(text, all...)
	lacksField := func(t string) bool { return len(unreadFields(text, t)) > 0 }
	holdsAll := func(t string) bool {
		c, err := codec.Compare(text, t)
		return err == nil && c.Loss() == nil
	}
	if !slices.ContainsFunc(all, lacksField) || slices.ContainsFunc(all, holdsAll) {
		return "", optional
	}
	return TypeString(format, text), optional
}

// descriptionsOf splits types, which have the same codec.
func descriptionsOf(types []string) (format string, descriptions []string) {
	descriptions = make([]string, len(types))
	for i, typ := range types {
		format, descriptions[i] = SplitType(typ)
	}
	return format, descriptions
}

// unreadFields returns the fields of one description that another lacks.
func unreadFields(writer, reader string) []string {
	c, err := codec.Compare(writer, reader)
	if err != nil {
		return nil
	}
	return c.Unread()
}

// declareOps returns the declarations of the value types that are not empty.
func declareOps(row RowType, capacity uint64, values ...string) (ops []Op) {
	for _, row.Value = range values {
		if row.Value != "" {
			ops = append(ops, DeclareOp(row, capacity))
		}
	}
	return ops
}

// Declaration returns the operations that declare t. merges is set if writes preserve the fields of the values that they replace.
func (s *Schema) Declaration(t RowType, capacity uint64, merges bool) []Op {
	isNewVersion := s.Declared() && !s.Knows(t.Digest()) && s.CheckTypes(t) == nil
	if !isNewVersion {
		return declareOps(t, capacity, t.Value)
	}
	superset, optional := companions(append(slices.Clip(s.Types), t.Value))
	if !merges {
		superset = ""
	}
	// JSON handles write the last type, so it must not have the removed fields.
	return declareOps(t, capacity, superset, t.Value, optional)
}

// Versions describes a schema with several types. It is safe for concurrent use.
type Versions struct {
	schema Schema

	once       sync.Once // computes the following fields
	completion []Op
	checked    map[uint64]bool // by digest; see NeedsCheck

	// These fields cache the methods in removed.go.
	liveTypes, combinedTypes sync.Map // by argument
}

// Versions returns nil unless the schema has several types. It returns the same pointer until a type is added.
func (s *Schema) Versions() *Versions { return s.versions }

// Completion returns the declarations of the companions that the schema lacks, because its types were declared concurrently or without
// companions. v may be nil.
func (v *Versions) Completion() []Op {
	if v == nil {
		return nil
	}
	v.once.Do(v.analyze)
	return v.completion
}

// AllFields returns the description of a type with the fields of all types, or an empty string if there is none.
func (v *Versions) AllFields() string {
	_, all := descriptionsOf(v.schema.Types)
	superset, _ := codec.Superset(all...)
	return codec.Optional(superset, all...)
}

// NeedsCheck reports whether [Replica.FieldLoss] can reject a command with the digest. That is so if its type lacks a field which a later
// type has added, or any field if the schema has no room for a superset. v may be nil.
func (v *Versions) NeedsCheck(digest uint64) bool {
	if v == nil {
		return false
	}
	v.once.Do(v.analyze)
	return v.checked[digest]
}

func (v *Versions) analyze() {
	s := &v.schema
	format, all := descriptionsOf(s.Types)
	known, lastAddition := all[0], 0
	for i, next := range all {
		if len(unreadFields(next, known)) > 0 {
			lastAddition = i
			known, _ = codec.Superset(known, next)
		}
	}
	v.checked = make(map[uint64]bool)
	for i, t := range all {
		v.checked[s.digests[i]] = i < lastAddition || (lacksRoom(all) && len(unreadFields(known, t)) > 0)
	}
	superset, last := companions(s.Types)
	if superset != "" && last == "" { // the latest type must be the last again, which takes another order of its fields
		reordered, _ := codec.Superset(all[len(all)-1])
		last = TypeString(format, reordered)
	}
	// A rejected declaration would be repeated with every write.
	v.completion = slices.DeleteFunc(declareOps(RowType{Key: s.Key, Priority: s.Priority}, 0, superset, last), func(op Op) bool {
		t := RowType{s.Key, s.Priority, string(op.Value)}
		return s.Knows(t.Digest()) || s.CheckTypes(t) != nil
	})
}
