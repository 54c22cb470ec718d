package codec

import (
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/zeebo/blake3"
)

// fingerprintDomain separates fingerprints from all other uses of BLAKE3 in this module.
const fingerprintDomain = "mosaik-go 2026 codec schema v1"

// hashers holds the hashers of fingerprint, each of which takes 10 KB.
var hashers = sync.Pool{New: func() any { return blake3.NewDeriveKey(fingerprintDomain) }}

func fingerprint(description string) (sum [32]byte) {
	h := hashers.Get().(*blake3.Hasher)
	defer hashers.Put(h)
	h.Reset()
	h.WriteString(description)
	h.Sum(sum[:0])
	return sum
}

// describer writes the description of a type. Types have the same description if they have the same encoding and the
// same field names, regardless of how their Go types are named and shared. Descriptions are part of the protocol, and
// have this syntax:
//
//	bool u8 u16 u32 u64 i8 i16 i32 i64 f32 f64 string time bigint bigrat
//	?X             pointer to X
//	[]X [3]X       slice, array
//	map[K]V
//	{a X, b Y}     struct; the field "a:json {}" marks a as a json.RawMessage
//	<0 X, 1 Y>     union, with tags
//	binary(name)   output of the type's binary methods; the name ends in " as codec" for a registered codec;
//	               see stableName for the type arguments in it
//	proto(name)    protobuf message
//	#n             reference to the n-th composite of the description, counted from 0 in the order of opening:
//	               an earlier struct or union, or any composite that encloses the reference
//
// Distinct Go types can have the same encoding, and types can be recursive. The describer therefore first groups the
// shapes into equivalence classes by partition refinement. Shapes with the same kind and names start in one class, and
// classes are split until the children of all shapes in a class are in the same classes. No encoding can distinguish
// the shapes that remain together.
type describer struct {
	// class maps each shape to its equivalence class.
	class map[*shape]int
	// opened is the number of composites that have been written.
	opened int
	// refs maps each class that can be referenced to its reference number.
	refs map[int]int
	text strings.Builder
}

func describe(root *shape) string {
	c := describer{class: map[*shape]int{}, refs: map[int]int{}}
	all := reachable(root, nil, map[*shape]bool{})
	for count := 1; ; {
		names := map[string]int{}
		next := make(map[*shape]int, len(all))
		for _, s := range all {
			key := c.signature(s)
			if _, ok := names[key]; !ok {
				names[key] = len(names)
			}
			next[s] = names[key]
		}
		c.class = next
		if len(names) == count {
			break
		}
		count = len(names)
	}
	c.write(root)
	return c.text.String()
}

func reachable(s *shape, out []*shape, seen map[*shape]bool) []*shape {
	if seen[s] {
		return out
	}
	seen[s] = true
	out = append(out, s)
	for p := range s.children() {
		out = reachable(p, out, seen)
	}
	return out
}

// children yields the direct children of s, in order.
func (s *shape) children() func(yield func(*shape) bool) {
	return func(yield func(*shape) bool) {
		if s.key != nil && !yield(s.key) || s.elem != nil && !yield(s.elem) {
			return
		}
		for _, f := range s.fields {
			if !yield(f.shape) {
				return
			}
		}
		for _, c := range s.cases {
			if !yield(c.payload) {
				return
			}
		}
	}
}

// signature returns a string that differs for shapes of different kinds and for shapes whose children are in different
// classes. It includes the current class of s, so classes are split but never merged.
func (d *describer) signature(s *shape) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d %s %d %s", d.class[s], kindNames[s.kind], s.len, s.name)
	for _, f := range s.fields {
		b.WriteString(" " + f.name)
	}
	for _, m := range s.cases {
		fmt.Fprintf(&b, " %d", m.tag)
	}
	for p := range s.children() {
		fmt.Fprintf(&b, " %d", d.class[p])
	}
	return b.String()
}

var kindNames = [...]string{
	kBool: "bool", kString: "string", kTime: "time", kBigInt: "bigint", kBigRat: "bigrat",
	kBinary: "binary", kProto: "proto",
	kU8: "u8", kU16: "u16", kU32: "u32", kU64: "u64", kUint: "u64",
	kI8: "i8", kI16: "i16", kI32: "i32", kI64: "i64", kInt: "i64",
	kF32: "f32", kF64: "f64", kF32Key: "f32", kF64Key: "f64",
	kOption: "?", kSlice: "[]", kBytes: "[]", kArray: "[n]", kRaw: "[n]", kMap: "map", kStruct: "{}", kUnion: "<>",
}

func (d *describer) write(s *shape) {
	t, class := &d.text, d.class[s]
	if n, ok := d.refs[class]; ok {
		t.WriteString("#" + strconv.Itoa(n))
		return
	}
	if s.elem != nil || s.kind == kStruct || s.kind == kUnion {
		d.refs[class] = d.opened
		d.opened++
	}
	switch s.kind {
	case kOption:
		t.WriteString("?")
		d.write(s.elem)
	case kSlice, kBytes:
		t.WriteString("[]")
		d.write(s.elem)
	case kArray, kRaw:
		t.WriteString("[" + strconv.Itoa(s.len) + "]")
		d.write(s.elem)
	case kMap:
		t.WriteString("map[")
		d.write(s.key)
		t.WriteString("]")
		d.write(s.elem)
	case kStruct:
		d.writeFields(s)
		return // Structs and unions stay in d.refs.
	case kUnion:
		d.writeCases(s)
		return
	case kBinary, kProto:
		t.WriteString(kindNames[s.kind] + "(" + s.name + ")")
	default:
		t.WriteString(kindNames[s.kind])
	}
	delete(d.refs, class)
}

func (d *describer) writeFields(s *shape) {
	d.text.WriteString("{")
	for i, f := range s.fields {
		if i > 0 {
			d.text.WriteString(", ")
		}
		d.text.WriteString(f.name + " ")
		d.write(f.shape)
	}
	d.text.WriteString("}")
}

func (d *describer) writeCases(s *shape) {
	d.text.WriteString("<")
	for i, m := range s.cases {
		if i > 0 {
			d.text.WriteString(", ")
		}
		d.text.WriteString(strconv.FormatUint(uint64(m.tag), 10) + " ")
		d.write(m.payload)
	}
	d.text.WriteString(">")
}
