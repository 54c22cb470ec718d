package replica

import (
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/codec"
)

// Programs with different versions of the value type write the same rows while a new version is rolled out. A write must
// not remove fields that the writer's type does not have. So a command with V3 takes them over from the value that it
// replaces: that of the same key or position, or of a row that the command has removed before.

// left is a value that the current command has removed.
type left struct {
	key string // empty in lists
	Value
}

// removedMost is how many of the rows that a command removes it looks for.
const removedMost = 64

// keeps reports whether a write may have to take over what its value lacks.
func (r *Replica) keeps() bool { return r.v3 && len(r.schema.Types) > 1 }

// over returns the value to store where a command writes now in place of old. old has no type if there is no value.
func (r *Replica) over(key string, old, now Value) Value {
	if !r.keeps() || now.Type == 0 {
		return now
	}
	if old.Type == 0 {
		i := slices.IndexFunc(r.removed, func(x left) bool {
			return x.key == key && (r.kind != KindList || r.schema.equal(x.Value, now))
		})
		if i < 0 {
			return now
		}
		old = r.removed[i].Value
		r.removed = slices.Delete(r.removed, i, i+1)
	}
	return r.schema.keep(old, now)
}

// keep returns now with what old has and the type of now has no place for. The result has a type that has a place for
// all. If there is none, it is now.
func (s *Schema) keep(old, now Value) Value {
	was, own := s.Type(old.Type), s.Type(now.Type)
	if seen := relationOf(was, own); old.Type == now.Type || seen.err != nil || seen.fits(old.Data) {
		return now
	}
	for i := len(s.Types); i >= 0; i-- {
		typ := uint16(i)
		if i == len(s.Types) {
			typ = old.Type // first
		} else if typ++; typ == old.Type || typ == now.Type {
			continue
		}
		into, before := relationOf(own, s.Type(typ)), old.Data
		if into.merge == nil || !into.fits(now.Data) {
			continue
		}
		if typ != old.Type {
			x := relationOf(was, s.Type(typ))
			if x.err != nil || !x.fits(before) {
				continue
			}
			b, err := x.convert.Append(nil, []byte(before))
			if err != nil {
				continue
			}
			before = string(b)
		}
		b, err := into.merge.Append(nil, []byte(now.Data), []byte(before))
		if err == nil && len(b) <= textMost {
			return Value{string(b), typ}
		}
	}
	return now
}

// relation is how values of one type become values of another one.
type relation struct {
	compare *codec.Comparison
	convert *codec.Converter
	merge   *codec.Merger // nil if there is none, although values can be converted
	err     error         // the types have nothing in common
}

// fits reports whether the other type can hold all of a value.
func (r *relation) fits(data string) bool { return r.compare.Check([]byte(data)) == nil }

// relations holds the relations of pairs of types, which take longer to make than to use.
var relations struct {
	sync.Mutex
	of map[[2]string]*relation
}

const relationsMost = 1024

func relationOf(from, to string) *relation {
	relations.Lock()
	defer relations.Unlock()
	pair := [2]string{from, to}
	if r := relations.of[pair]; r != nil {
		return r
	}
	if relations.of == nil || len(relations.of) == relationsMost {
		relations.of = make(map[[2]string]*relation)
	}
	r := new(relation)
	relations.of[pair] = r
	format, a := SplitType(from)
	other, b := SplitType(to)
	if format != other {
		r.err = codec.ErrIncompatible
		return r
	}
	if r.convert, r.err = codec.Convert(format, a, b); r.err == nil {
		r.compare, r.err = codec.Compare(a, b)
	}
	if r.err == nil {
		if m, err := codec.Merge(format, a, b); err == nil {
			m.MaxBytes, r.merge = textMost, m
		}
	}
	return r
}
