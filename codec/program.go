package codec

import (
	"errors"
	"fmt"
	"reflect"
)

// program is the compiled encoder and decoder for one type. All fields except resolved are immutable.
type program struct {
	typ         reflect.Type
	root        *shape
	steps       []step
	cfg         config
	description string
	fingerprint [32]byte
	// resolved caches the programs that decode other versions of the type.
	resolved resolvedCache
}

// step encodes or decodes the part of a value at an offset. Nested structs are flattened into the steps of the
// outermost struct, so most steps handle a number or a string, and a struct needs one pass over a slice.
type step struct {
	kind   kind
	offset uintptr
	shape  *shape
	// field is the path of the part, for error messages. It is empty unless the value is a struct.
	field string
}

// compile builds the program for a type.
func compile(t reflect.Type, cfg config) (*program, error) {
	b := shapeBuilder{cfg: cfg, done: map[shapeKey]*shape{}}
	root, err := b.build(t, cfg.key, "")
	if err != nil {
		return nil, fmt.Errorf("%w %v: %w", ErrType, t, err)
	}
	heights := map[*shape]int{}
	for _, s := range b.done {
		if err := s.measure(heights); err != nil {
			return nil, fmt.Errorf("%w %v: %w", ErrType, t, err)
		}
	}
	if err := buildBoundedSteps(b.done); err != nil {
		return nil, fmt.Errorf("%w %v: %w", ErrType, t, err)
	}
	p := &program{typ: t, root: root, steps: root.steps, cfg: cfg}
	p.describe(false)
	return p, nil
}

// describe sets the description and the fingerprint. bare is true if the root has no length prefix.
func (prog *program) describe(bare bool) {
	prog.description = describe(prog.root)
	if prog.cfg.strict {
		prog.description += makeStrict(prog.root, bare)
	}
	prog.fingerprint = fingerprint(prog.description)
}

// buildSteps builds the steps of all shapes, whose minimum sizes must be known.
func buildSteps[K comparable](all map[K]*shape) {
	for _, s := range all {
		s.steps = s.flatten(0, "", nil)
	}
}

// buildBoundedSteps is like buildSteps, but fails if a shape exceeds maxInflation.
func buildBoundedSteps[K comparable](all map[K]*shape) error {
	buildSteps(all)
	for _, s := range all {
		if part := s.inflatedChild(); part != nil {
			return fmt.Errorf("%v in %v takes %d bytes of memory and can be encoded in %d; the maximum ratio is %d",
				part.typ, s.typ, part.typ.Size(), part.min, maxInflation)
		}
	}
	return nil
}

// maxInflation is the maximum number of bytes that Decode may allocate for each byte of input. Strings, slices and
// pointers stay below 25. Only fields that are excluded, or that the writer's type lacks, can use much memory without
// using input.
const maxInflation = 1024

// inflatedChild returns the child of s for which Decode would allocate too much memory, or nil.
func (s *shape) inflatedChild() *shape {
	var parts []*shape
	overhead := 0 // the number of additional input bytes for each child
	switch s.kind {
	case kSlice, kSome:
		parts = []*shape{s.elem}
	case kMap:
		if s.key.exceedsInflation(s.elem.min) {
			return s.key
		}
		parts, overhead = []*shape{s.elem}, s.key.min
	case kOption:
		parts, overhead = []*shape{s.elem}, 1
	case kUnion:
		overhead = 1
		for _, c := range s.cases {
			if c.payload != nil {
				parts = append(parts, c.payload)
			}
		}
	}
	for _, p := range parts {
		if p.exceedsInflation(overhead) {
			return p
		}
	}
	return nil
}

// exceedsInflation reports whether a value of s uses more memory than maxInflation allows for its smallest encoding
// plus overhead bytes.
func (s *shape) exceedsInflation(overhead int) bool {
	return s.typ.Size() > uintptr(overhead+s.min)*maxInflation
}

// flatten appends the steps for a value at offset, or nothing if its encoding is empty. The recursion terminates
// because no Go type contains itself by value.
func (s *shape) flatten(offset uintptr, path string, out []step) []step {
	if s.min == 0 {
		return out
	}
	if s.kind != kStruct {
		return append(out, step{s.kind, offset, s, path})
	}
	for _, f := range s.fields {
		out = f.shape.flatten(offset+f.offset, joinPath(path, f.name), out)
	}
	return out
}

const (
	// maxMinSize caps shape.min. It is larger than any input.
	maxMinSize = 1 << 29
	// maxHeight is the maximum depth of structs and arrays that are nested without a pointer, slice or map in between.
	maxHeight = 100
)

// measure sets s.min, after measuring the shapes that s contains by value. heights holds the height of each measured
// shape, or zero while its measurement is in progress. This detects an untrusted description in which a struct contains
// itself.
func (s *shape) measure(heights map[*shape]int) error {
	if height, seen := heights[s]; seen {
		if height == 0 {
			return errors.New("a struct contains itself")
		}
		return nil
	}
	heights[s] = 0
	contained := s.fields
	if s.kind == kArray || s.kind == kRaw {
		contained = []field{{shape: s.elem}}
	}
	height := 1
	for _, f := range contained {
		if err := f.shape.measure(heights); err != nil {
			return err
		}
		height = max(height, 1+heights[f.shape])
	}
	if height > maxHeight {
		return fmt.Errorf("structs are nested deeper than %d", maxHeight)
	}
	heights[s], s.min = height, s.minSize()
	return nil
}

// minSize computes the minimum encoded size of s from the minimum sizes of its children.
func (s *shape) minSize() int {
	switch s.kind {
	case kF32, kF32Key:
		return 4
	case kF64, kF64Key:
		return 8
	case kTime, kBigInt:
		return 2
	case kBigRat:
		return 5
	case kRaw, kArray:
		if s.elem.min > 0 && s.len > maxMinSize/s.elem.min {
			return maxMinSize
		}
		return s.len * s.elem.min
	case kStruct, kSkip:
		n := 0
		for _, f := range s.fields {
			n = min(n+f.shape.min, maxMinSize)
		}
		return n
	default:
		return 1
	}
}
