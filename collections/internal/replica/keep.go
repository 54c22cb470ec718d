package replica

import (
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/codec"
)

// During a rolling upgrade, programs with different versions of the value type write the same rows. A write must not
// drop fields that the writer's type lacks. A command with V3 therefore copies those fields from the value that it
// replaces: the value at the same key or index, or a value that the same command removed earlier.

// removedValue is a value that the current command has removed.
type left struct {
	key string // empty in lists
	Value
}

// maxRemoved is the number of removed values that a command remembers.
const removedMost = 64

// preservesFields reports whether the current command may need to preserve unknown fields.
func (r *Replica) keeps() bool { return r.v3 && len(r.schema.Types) > 1 }

// preserveFields returns the value to store when a command replaces old with next. old.Type is zero if there is no
// previous value.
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

// mergeFields returns next, extended by the fields of old that the type of next cannot hold. The result has a type that
// can hold all fields. If the schema has no such type, mergeFields returns next unchanged.
func (s *Schema) keep(old, now Value) Value {
	was, own := s.Type(old.Type), s.Type(now.Type)
	if seen := relationOf(was, own); old.Type == now.Type || seen.err != nil || seen.fits(old.Data) {
		return now
	}
	for i := len(s.Types); i >= 0; i-- {
		typ := uint16(i)
		if i == len(s.Types) {
			typ = old.Type // try the old type first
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

// conversion converts values from one type to another.
type relation struct {
	compare *codec.Comparison
	convert *codec.Converter
	merge   *codec.Merger // nil if values can be converted but not merged
	err     error         // set if the types are incompatible
}

// fits reports whether the target type can hold a value without loss.
func (r *relation) fits(data string) bool { return r.compare.Check([]byte(data)) == nil }

// conversions caches conversions by pair of types, because building a conversion is slower than using it.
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
