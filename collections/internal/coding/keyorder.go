package coding

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
)

// Replicas sort keys by their encoding. A key type, or a part of one, may define another order with a method Cmp or Compare: a
// uint256.Int starts with its lowest limb, and a decimal with its exponent. A handle with such keys sorts the rows itself; see [Sorter].

// keyOrder compares the keys of a Go type whose stored order is wrong.
type keyOrder struct {
	typ   reflect.Type
	parts []keyPart
	// encode returns the ordered encoding of the key that v points to.
	encode      func(v any) ([]byte, error)
	description string
}

// keyPart is a key, or one of its fields or elements at any depth.
type keyPart struct {
	// path holds the indexes of the fields and elements that lead to the part.
	path []int
	// compare is nil if the stored order of the part is right. Its arguments are addressable.
	compare func(a, b reflect.Value) int
}

func (p keyPart) of(key reflect.Value) reflect.Value {
	for _, i := range p.path {
		if key.Kind() == reflect.Struct {
			key = key.Field(i)
		} else {
			key = key.Index(i)
		}
	}
	return key
}

func (p keyPart) hasOwnOrder() bool { return p.compare != nil }

// newKeyOrder returns nil if the stored order is right, or if the handle does not have the Go type of the keys.
func (t *Types) newKeyOrder(c *Codecs) *keyOrder {
	if t.JSON {
		return nil
	}
	o := &keyOrder{
		typ: reflect.TypeOf(c.Key.NewValue()).Elem(), description: c.Row.Key,
		encode: func(v any) ([]byte, error) { return t.Pair.appendBound(nil, c.Key, c.order, v) },
	}
	o.parts = o.split(o.typ, nil)
	if !slices.ContainsFunc(o.parts, keyPart.hasOwnOrder) {
		return nil
	}
	return o
}

// split returns the parts of the type t at a path, in the order of their significance.
func (o *keyOrder) split(t reflect.Type, path []int) (parts []keyPart) {
	whole := []keyPart{{path: slices.Clone(path)}}
	if strings.Contains(o.description, "binary("+t.String()+" as ") { // a registered codec defines the order
		return whole
	}
	if t.PkgPath() == "net/netip" { // tables of addresses need fast ranges, and the addresses of one family sort correctly
		return whole
	}
	if compare := comparisonOf(t); compare != nil {
		if !o.appearsSorted(keyPart{path, compare}) {
			whole[0].compare = compare
		}
		return whole
	}
	switch {
	case strings.Contains(o.description, "binary("+t.String()+")"):
	case t.Kind() == reflect.Array:
		for i := range t.Len() {
			parts = append(parts, o.split(t.Elem(), append(path, i))...)
		}
	case t.Kind() == reflect.Struct:
		for i := range t.NumField() {
			if f := t.Field(i); f.IsExported() {
				parts = append(parts, o.split(f.Type, append(path, i))...)
			}
		}
	}
	if !slices.ContainsFunc(parts, keyPart.hasOwnOrder) {
		return whole
	}
	return parts
}

// comparisonOf returns the method Cmp or Compare of t, or nil if it has none. The receiver and the argument may be pointers.
func comparisonOf(t reflect.Type) func(a, b reflect.Value) int {
	pointer := reflect.PointerTo(t)
	// The names are constants. Otherwise the linker could not remove unused methods from the program.
	short, _ := pointer.MethodByName("Cmp")
	long, _ := pointer.MethodByName("Compare")
	for _, m := range []reflect.Method{short, long} {
		f := m.Type
		if f == nil || f.NumIn() != 2 || f.NumOut() != 1 || f.Out(0).Kind() != reflect.Int || f.In(1) != t && f.In(1) != pointer {
			continue
		}
		return func(a, b reflect.Value) int {
			if f.In(1) == pointer {
				b = b.Addr()
			}
			return int(m.Func.Call([]reflect.Value{a.Addr(), b})[0].Int())
		}
	}
	return nil
}

// sampleCount is the number of pairs that appearsSorted compares.
const sampleCount = 1024

// The sample numbers are small, because one may be an exponent. They still cross the boundary of a byte. See also mutate.
var (
	sampleNumbers = []int64{0, 1, 2, 127, 128, 255, 256, 257, -1, -2, -256}
	sampleStrings = []string{"", "a", "ab", "a/b", "a.b", "b", "B", "é", "9", "10", "1.9.0", "1.10.0", "v1.9.0", "v1.10.0"}
)

// appearsSorted reports whether the method of a part agrees with the stored order for sample keys, as it does for a hash or for a struct
// that compares field by field. Such keys keep their fast ranges. Keys that are equal for the method may be stored in any order. It
// returns false for a part with unexported fields.
func (o *keyOrder) appearsSorted(p keyPart) bool {
	random := rand.New(rand.NewPCG(1, 1)) // all handles must decide alike
	a, b := reflect.New(o.typ), reflect.New(o.typ)
	x, y := p.of(a.Elem()), p.of(b.Elem())
	return errorOrPanic(func() error { // the samples need not be valid values
		for i := range sampleCount {
			// A type with an exponent has failed by then. Its method might not return for a large one.
			extremes := i >= sampleCount/2
			if !mutate(x, random, 1, extremes) {
				return errors.ErrUnsupported
			}
			y.Set(x)
			mutate(y, random, 1+i%16, extremes)
			first, err1 := o.encode(a.Interface())
			second, err2 := o.encode(b.Interface())
			order := cmp.Compare(p.compare(x, y), 0)
			if cmp.Or(err1, err2) != nil || order != 0 && order != bytes.Compare(first, second) {
				return errOtherOrder
			}
		}
		return nil
	}) == nil
}

var errOtherOrder = errors.New("the method defines another order")

// mutate replaces about one in n of the scalars in v with samples. If extremes is set, they include the top bit and the maximum of an
// unsigned integer, and the limits of an int64. It returns false if v has parts that it cannot set.
func mutate(v reflect.Value, random *rand.Rand, n int, extremes bool) bool {
	isExtreme := extremes && random.IntN(4) == 0
	switch number := sampleNumbers[random.IntN(len(sampleNumbers))]; {
	case !v.CanSet():
		return false
	case v.Kind() == reflect.Array:
		for i := range v.Len() {
			if !mutate(v.Index(i), random, n, extremes) {
				return false
			}
		}
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			if !mutate(field, random, n, extremes) {
				return false
			}
		}
	case random.IntN(n) != 0:
	case isExtreme && v.Kind() == reflect.Int64:
		v.SetInt([]int64{math.MinInt64, math.MaxInt64}[random.IntN(2)])
	case isExtreme && v.CanUint():
		v.SetUint([]uint64{1 << 63, math.MaxUint64}[random.IntN(2)] >> (64 - v.Type().Bits()))
	case v.CanInt():
		v.SetInt(number)
	case v.CanUint():
		v.SetUint(uint64(max(number, -number)))
	case v.CanFloat():
		v.SetFloat(float64(number))
	case v.Kind() == reflect.Bool:
		v.SetBool(number%2 != 0)
	case v.Kind() == reflect.String:
		v.SetString(sampleStrings[random.IntN(len(sampleStrings))])
	default:
		return false
	}
	return true
}

// compare compares the keys that a and b point to. Different keys, such as the decimals 1.5 and 1.50, can be equal.
func (o *keyOrder) compare(a, b any) int {
	x, y := reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()
	for _, p := range o.parts {
		if p.hasOwnOrder() {
			if n := p.compare(p.of(x), p.of(y)); n != 0 {
				return n
			}
			continue
		}
		if p.of(x).Comparable() && p.of(x).Equal(p.of(y)) {
			continue
		}
		// Only whole keys can be encoded, so compare a with a copy that differs in this part alone.
		other := reflect.New(o.typ)
		other.Elem().Set(x)
		p.of(other.Elem()).Set(p.of(y))
		first, _ := o.encode(a) // a bound that cannot be encoded sorts first
		second, _ := o.encode(other.Interface())
		if n := bytes.Compare(first, second); n != 0 {
			return n
		}
	}
	return 0
}
