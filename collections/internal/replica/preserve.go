package replica

import (
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/codec"
)

// During a rolling upgrade, programs with different versions of the value type write the same rows. A write must not
// drop fields that the writer's type lacks. A command with V3 therefore copies those fields from the value that it
// replaces: the value at the same key or index, or a value that the same command removed earlier.
//
// For example, if a row holds {Name: "a", Phone: "1"} and a program without Phone puts {Name: "b"}, it becomes {Name: "b", Phone: "1"}.

// removedValue is a value that the current command has removed.
type removedValue struct {
	key string // empty in lists
	Value
}

// MaxRemoved is the number of removed values that a command remembers.
const MaxRemoved = 64

// noteRemoved records a value that the current command has removed.
func (r *Replica) noteRemoved(v removedValue) {
	switch {
	case len(r.removed) < MaxRemoved:
		r.removed = append(r.removed, v)
	case r.probe != nil:
		r.forget(v, errTooManyRemoved)
	}
}

// preservesFields reports whether the current command may need to preserve unknown fields.
func (r *Replica) preservesFields() bool { return r.v3 && r.schema.Versions() != nil }

// preserveFields returns the value to store when a command replaces old with next. old.Type is zero if there is no
// previous value.
func (r *Replica) preserveFields(key string, old, next Value) Value {
	if !r.preservesFields() || next.Type == 0 {
		return next
	}
	if old.Type == 0 {
		isSame := func(x removedValue) bool {
			return x.key == key && (r.kind != KindList || r.schema.equal(x.Value, next))
		}
		i := slices.IndexFunc(r.removed, isSame)
		if i < 0 {
			if r.probe != nil && r.probe.err == nil {
				r.probe.err = r.probe.forgotten[r.elementOf(key, next.Data)]
			}
			return next
		}
		old = r.removed[i].Value
		r.removed = slices.Delete(r.removed, i, i+1)
	}
	if r.probe != nil && r.probe.err == nil {
		_, r.probe.err = r.schema.checkedMerge(old, next, r.format)
	}
	return r.schema.mergeFields(old, next, r.format).Value
}

// merged is the result of mergeFields.
type merged struct {
	Value
	dropsFields bool
	// merger has produced Value from the old value in the form before. It is nil if Value is the new value.
	merger *codec.Merger
	before string
}

// mergeFields returns next, extended by the fields of old that the type of next cannot hold. The result has a type that
// can hold all fields. If the schema has no such type, mergeFields returns next unchanged.
func (s *Schema) mergeFields(old, next Value, format Format) merged {
	oldType, nextType := s.Type(old.Type), s.Type(next.Type)
	if conv := conversionOf(oldType, nextType); old.Type == next.Type || conv.err != nil || conv.fits(old.Data) {
		return merged{Value: next}
	}
	for i := len(s.Types); i >= 0; i-- {
		typ := uint16(i)
		if i == len(s.Types) {
			typ = old.Type // try the old type first
		} else {
			typ++
			if typ == old.Type || typ == next.Type {
				continue
			}
		}
		into, before := conversionOf(nextType, s.Type(typ)), old.Data
		if into.merge == nil || !into.fits(next.Data) {
			continue
		}
		if typ != old.Type {
			x := conversionOf(oldType, s.Type(typ))
			if x.err != nil || !x.fits(before) {
				continue
			}
			b, err := x.convert.Append(nil, []byte(before))
			if err != nil {
				continue
			}
			before = string(b)
		}
		b, err := into.merge.Append(nil, []byte(next.Data), []byte(before))
		if err == nil && len(b) <= format.maxMergedSize() {
			return merged{Value: Value{string(b), typ}, merger: into.merge, before: before}
		}
	}
	return merged{Value: next, dropsFields: true}
}

// conversion converts values from one type to another.
type conversion struct {
	compare *codec.Comparison
	convert *codec.Converter
	merge   *codec.Merger // nil if values can be converted but not merged
	err     error         // set if the types are incompatible
}

// fits reports whether the target type can hold a value without loss.
func (c *conversion) fits(data string) bool { return c.compare.Check([]byte(data)) == nil }

// conversions caches conversions by pair of types, because building a conversion is slower than using it.
var conversions struct {
	sync.Mutex
	of map[[2]string]*conversion
}

const maxConversions = 1024

func conversionOf(from, to string) *conversion {
	conversions.Lock()
	defer conversions.Unlock()
	pair := [2]string{from, to}
	if r := conversions.of[pair]; r != nil {
		return r
	}
	if conversions.of == nil || len(conversions.of) == maxConversions {
		conversions.of = make(map[[2]string]*conversion)
	}
	r := new(conversion)
	conversions.of[pair] = r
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
			m.MaxBytes, r.merge = maxTextSize, m
		}
	}
	return r
}
