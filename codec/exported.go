package codec

import (
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"time"
)

// Binary methods may encode only some of a type's exported fields, such as those that a hash covers. A value is therefore decoded
// again if it sets a field that has never been seen to survive. Searching large values for such fields is slow, so each field is first
// tried in a sample. If the methods preserve all samples, later values are not examined.

// exportedField is an exported field of a type with binary methods, or of a struct inside it.
type exportedField struct {
	name string
	// path holds the indices of the struct fields that lead to the field. Pointers, slices and arrays may lie between them.
	path []int
	// survives is set once the methods have preserved a value of the field.
	survives atomic.Bool
}

// maxExportedFields limits the fields that are checked for one type, because types can be recursive.
const maxExportedFields = 128

// exportedFields returns the exported fields of t, outermost first.
func exportedFields(t reflect.Type) (all []*exportedField) {
	type container struct {
		typ  reflect.Type
		name string
		path []int
	}
	for queue := []container{{typ: t}}; len(queue) > 0; queue = queue[1:] {
		c := queue[0]
		for i := 0; i < MaxDepth && isSequence(c.typ.Kind()); i++ {
			c.typ = c.typ.Elem()
		}
		if c.typ.Kind() != reflect.Struct || len(c.path) == MaxDepth {
			continue
		}
		for f := range c.typ.Fields() {
			holdsData := f.Type.Kind() != reflect.Func && f.Type.Kind() != reflect.Chan && registrable(f.Type).PkgPath() != "sync"
			if !f.IsExported() && !f.Anonymous || !holdsData || f.Tag.Get("mosaik") == "-" || len(all) == maxExportedFields {
				continue
			}
			next := container{f.Type, joinPath(c.name, f.Name), append(slices.Clone(c.path), f.Index[0])}
			if f.IsExported() {
				all = append(all, &exportedField{name: next.name, path: next.path})
			}
			queue = append(queue, next)
		}
	}
	return all
}

// isSequence reports whether a value of kind k consists of elements. A pointer has at most one.
func isSequence(k reflect.Kind) bool {
	return k == reflect.Pointer || k == reflect.Slice || k == reflect.Array
}

// checkExported returns an error if a field is set in v, but not in the value that encoded decodes to.
func (o *opaque) checkExported(v reflect.Value, encoded []byte) error {
	// A sync.Once would deadlock if the binary methods use a codec for the type itself.
	if !o.sampled.Load() && !o.sampled.Swap(true) {
		o.trySamples()
	}
	var decoded reflect.Value
	for _, f := range o.exported {
		if f.survives.Load() || !isSet(v, f.path, MaxDepth) {
			continue
		}
		if !decoded.IsValid() {
			var err error
			if decoded, err = o.decodeNew(encoded); err != nil {
				return nil // Nothing is lost silently. A program that only writes may also have a stub for UnmarshalBinary.
			}
		}
		if !isSet(decoded, f.path, MaxDepth) {
			return fmt.Errorf("the binary methods of %v lose the field %s; %s, or exclude the field with the tag `mosaik:\"-\"`",
				o.typ, f.name, registerAdvice(o.typ))
		}
		f.survives.Store(true)
	}
	return nil
}

// trySamples marks each field that survives in a value in which only that field is set. A failure proves nothing, because the sample may
// be invalid.
func (o *opaque) trySamples() {
	for _, f := range o.exported {
		sample := reflect.New(o.typ)
		setSample(sample.Elem(), f.path, MaxDepth)
		encoded, err := guarded(func() ([]byte, error) { return appendWithMethod(nil, sample.Interface()) })
		if err != nil || !isSet(sample, f.path, MaxDepth) {
			continue
		}
		decoded, err := o.decodeNew(encoded)
		if err == nil && isSet(decoded, f.path, MaxDepth) {
			f.survives.Store(true)
		}
	}
}

// setSample gives data to the part of v that path leads to, if that part has an exported scalar.
func setSample(v reflect.Value, path []int, depth int) {
	switch k := v.Kind(); {
	case depth == 0:
	case k == reflect.Struct && len(path) > 0:
		setSample(v.Field(path[0]), path[1:], depth)
	case !v.CanSet():
	case v.Type() == timeType:
		v.Set(reflect.ValueOf(time.Unix(1, 0)))
	case k == reflect.Struct && v.NumField() > 0:
		setSample(v.Field(0), nil, depth)
	case k == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		setSample(v.Elem(), path, depth-1)
	case k == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setSample(v.Index(0), path, depth-1)
	case k == reflect.Array && v.Len() > 0:
		setSample(v.Index(0), path, depth-1)
	case k == reflect.Bool:
		v.SetBool(true)
	case k == reflect.String:
		v.SetString("1")
	case v.CanInt() || v.CanUint() || v.CanFloat():
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}

// isSet reports whether a part of v that path leads to has data. Pointers to zero and slices of zeros have none, because methods
// commonly decode them as nil.
func isSet(v reflect.Value, path []int, depth int) bool {
	if depth == 0 {
		return true // the value is cyclic or very deep
	}
	switch k := v.Kind(); {
	case k == reflect.Pointer || k == reflect.Interface:
		return !v.IsNil() && isSet(v.Elem(), path, depth-1)
	case k == reflect.Map:
		return v.Len() > 0
	case k == reflect.Slice || k == reflect.Array && len(path) > 0:
		for i := range v.Len() {
			if isSet(v.Index(i), path, depth-1) {
				return true
			}
		}
		return false
	case len(path) > 0:
		return isSet(v.Field(path[0]), path[1:], depth)
	case v.IsZero():
		return false
	case v.Type() == timeType && v.CanInterface():
		return !v.Interface().(time.Time).IsZero() // the zero time may have a location
	case k == reflect.Struct:
		for i := range v.NumField() {
			if isSet(v.Field(i), nil, depth) {
				return true
			}
		}
		return false
	default:
		return true
	}
}
