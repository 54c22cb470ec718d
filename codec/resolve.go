package codec

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"unsafe"
)

// Decoder decodes values of type T. Every [Codec] is a Decoder.
type Decoder[T any] interface {
	// Decode decodes all of src into v, as described for [Codec].
	Decode(src []byte, v *T) error
}

// Resolver is implemented by codecs that can decode other types that were encoded in the same format.
type Resolver[T any] interface {
	// Resolve returns a decoder for values of the type with the given description.
	Resolve(description string) (Decoder[T], error)
}

var (
	// ErrIncompatible is returned by [Resolve] and [Compare] if one type cannot be converted to the other. The message
	// names the field and both types.
	ErrIncompatible = errors.New("codec: incompatible types")
	// ErrLoss reports a valid value that the reader's type cannot represent. It is returned by [Comparison] and by the
	// decoders from [Resolve]. On 32-bit platforms, any decoder that reads an int or a uint can return it.
	ErrLoss = errors.New("codec: the reading type cannot hold the value")
)

// Resolve returns a decoder for values that were encoded by a program with another version of type T. description is
// the result of [Description] in that program, for a codec with the same name, and may be untrusted. If it equals the
// description of c, Resolve returns c.
//
// The two types are matched recursively:
//
//   - Struct fields are matched by name. A missing field is zero, and an unknown field is skipped.
//   - Union members are matched by tag.
//   - An integer can be read as an integer of any size and sign, and a float32 as a float64.
//   - T can be read as *T, and *T as T. A nil pointer is read as zero.
//   - A generic type with its own encoding matches if its type arguments differ only in the names of declared types.
//   - The same rules apply to the elements of slices, maps, and arrays of equal length.
//
// Resolve returns an [ErrIncompatible] for any other difference, for structs without a common field, for unions without
// a common member, and for map keys with a field that T lacks.
//
// The decoder returns an [ErrLoss] if an integer is out of range for T or if T lacks a union member, and remains usable
// afterwards. It has the same limits as c and is about as fast. The most recent decoders are cached by description.
func Resolve[T any](c Codec[T], description string) (Decoder[T], error) {
	if Description(c) == description {
		return c, nil
	}
	if r, ok := c.(Resolver[T]); ok && description != "" {
		return r.Resolve(description)
	}
	return nil, fmt.Errorf("%w: values of %s without a common description", ErrIncompatible, c.Name())
}

// Resolve implements [Resolver].
func (pc *postcard[T]) Resolve(description string) (Decoder[T], error) {
	if description == pc.description {
		return pc, nil
	}
	p, err := (*program)(pc).resolve(description)
	if err != nil {
		return nil, err
	}
	return (*resolved[T])(p), nil
}

// resolved is the Decoder for a program that decodes the values of another type.
type resolved[T any] program

// Decode implements [Decoder].
func (r *resolved[T]) Decode(src []byte, v *T) error {
	return (*program)(r).decode(src, unsafe.Pointer(v))
}

// resolvedCache caches the most recently resolved programs by description.
type resolvedCache struct {
	mu sync.Mutex
	// entries is ordered from oldest to newest. It is guarded by mu.
	entries []resolvedEntry
}

type resolvedEntry struct {
	description string
	program     *program
}

// maxResolved is the number of entries in a resolvedCache.
const maxResolved = 16

func (prog *program) resolve(description string) (*program, error) {
	prog.resolved.mu.Lock()
	defer prog.resolved.mu.Unlock()
	all := &prog.resolved.entries
	if i := slices.IndexFunc(*all, func(r resolvedEntry) bool { return r.description == description }); i >= 0 {
		return (*all)[i].program, nil
	}
	root, x, err := resolveShapes(description, prog.root)
	if err != nil {
		return nil, err
	}
	if err := buildBoundedSteps(x.done); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrIncompatible, err)
	}
	p := &program{typ: prog.typ, steps: root.flatten(0, "", nil), cfg: prog.cfg}
	if len(*all) == maxResolved {
		*all = slices.Delete(*all, 0, 1)
	}
	*all = append(*all, resolvedEntry{description, p})
	return p, nil
}

// resolveShapes returns the shape that reads values of the type with the description writer as the type to.
func resolveShapes(writer string, to *shape) (*shape, *resolver, error) {
	from, err := parse(writer)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrIncompatible, err)
	}
	return resolvePair(from, to)
}

// resolvePair returns the shape that reads values of the type from as the type to.
func resolvePair(from, to *shape) (*shape, *resolver, error) {
	x := &resolver{done: map[match]*shape{}}
	root, err := x.build(match{from, to, false}, "")
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrIncompatible, err)
	}
	return root, x, nil
}

// match is a pair of shapes: values are written as from and read as to.
type match struct {
	from, to *shape
	// key is true inside a map key.
	key bool
}

// maxMatches limits the number of shapes that are compiled for one description.
const maxMatches = 1 << 16

// resolver builds the shapes that decode the values of another type. These shapes have the reader's Go types, and the
// writer's field order and minimum sizes.
type resolver struct {
	// done holds the shapes that have been built or are being built.
	done map[match]*shape
	// loss names the first field that the reader's type cannot always represent. It is nil if there is none.
	loss error
	// unread holds the paths of the fields that the reader's type lacks.
	unread []string
	// mayLose is set if the writer does not describe its protobuf fields, so only a value shows whether the reader lacks one.
	mayLose bool
	// dropsOnlyZeros is set if the fields that the reader lacks are known to be zero, so that map keys stay distinct without them.
	dropsOnlyZeros bool
}

func (r *resolver) build(m match, path string) (*shape, error) {
	sameLeaf := m.sameLeaf()
	if sameLeaf && !m.from.strict && !m.to.strict {
		return m.to, nil
	}
	if s, ok := r.done[m]; ok {
		return s, nil
	}
	if len(r.done) == maxMatches {
		return nil, fmt.Errorf("resolving the types needs more than %d pairs of subtypes", maxMatches)
	}
	if sameLeaf {
		return r.strictLeaf(m, path), nil
	}
	s := &shape{kind: m.to.kind, typ: m.to.typ, len: m.to.len, min: m.from.min}
	r.done[m] = s
	return s, r.fill(s, m, path)
}

// sameLeaf reports whether both shapes are the same leaf type.
func (m match) sameLeaf() bool {
	switch m.to.kind {
	case kOption, kSlice, kArray, kMap, kStruct, kUnion:
		return false
	case kBytes, kRaw:
		return m.from.kind == m.to.kind && m.from.len == m.to.len && m.from.elem.kind == m.to.elem.kind
	default:
		return kindNames[m.from.kind] == kindNames[m.to.kind] && m.from.sameName(m.to)
	}
}

func (r *resolver) fill(s *shape, m match, path string) (err error) {
	from, to := m.from, m.to
	switch optional := to.kind == kOption; {
	case from.isInteger() && to.isInteger(), from.kind == kF32 && (to.kind == kF64 || to.kind == kF64Key):
		s.kind, s.elem, s.to = kCast, from, to.kind
		if !to.kind.includes(from.kind) {
			r.recordLoss(path, "is written as %s and read as %s", from.goSyntax(), to.goSyntax())
		}
		return nil
	case isList(from) && isList(to):
		s.kind = kSlice
	case isArray(from) && isArray(to):
		s.kind = kArray
		if from.len != to.len {
			return m.mismatchError(path)
		}
	case optional && from.kind != kOption && to.elem.kind != kOption && from.min > 0:
		s.kind = kSome
		s.elem, err = r.build(match{from, to.elem, false}, path)
		return err
	case !optional && from.kind == kOption && from.elem.kind != kOption:
		s.kind = kOrZero
		r.recordLoss(path, "can be nil and is read as %s", to.goSyntax())
		s.elem, err = r.build(match{from.elem, to, false}, path)
		return err
	case from.kind != to.kind:
		return m.mismatchError(path)
	}
	switch s.kind {
	case kOption:
		s.elem, err = r.build(match{from.elem, to.elem, m.key}, path)
	case kSlice, kArray:
		s.elem, err = r.build(match{from.elem, to.elem, m.key}, path+"[]")
	case kMap:
		if s.key, err = r.build(match{from.key, to.key, true}, path+"[key]"); err == nil {
			s.elem, err = r.build(match{from.elem, to.elem, false}, path+"[]")
		}
	case kStruct:
		err = r.fillStruct(s, m, path)
	case kUnion:
		err = r.fillUnion(s, m, path)
	default:
		err = m.mismatchError(path)
	}
	return err
}

func isList(s *shape) bool  { return s.kind == kSlice || s.kind == kBytes }
func isArray(s *shape) bool { return s.kind == kArray || s.kind == kRaw }

// fillStruct matches the fields in the writer's order. Adjacent unknown fields are skipped in one step.
func (r *resolver) fillStruct(s *shape, m match, path string) error {
	var skipped *shape
	common := false
	for _, f := range m.from.fields {
		at := joinPath(path, f.name)
		i := slices.IndexFunc(m.to.fields, func(g field) bool { return g.name == f.name })
		if i < 0 {
			if m.key && !r.dropsOnlyZeros {
				return fmt.Errorf("field %s is written and not read, which makes different map keys equal", at)
			}
			r.recordLoss(at, "is written and not read")
			if _, isMarker := f.markedName(); !isMarker {
				r.unread = append(r.unread, at)
			}
			if skipped == nil {
				skipped = &shape{kind: kSkip, name: path}
				s.fields = append(s.fields, field{shape: skipped})
			}
			skipped.fields = append(skipped.fields, f)
			skipped.min = skipped.minSize()
			continue
		}
		common, skipped = true, nil
		inner, err := r.build(match{f.shape, m.to.fields[i].shape, m.key}, at)
		if err != nil {
			return err
		}
		s.fields = append(s.fields, field{f.name, m.to.fields[i].offset, inner})
	}
	if !common && len(m.from.fields) > 0 && len(m.to.fields) > 0 {
		return m.disjointError(path, "field")
	}
	return nil
}

func (r *resolver) fillUnion(s *shape, m match, path string) error {
	common := false
	for _, c := range m.from.cases {
		at := joinPath(path, fmt.Sprintf("(%d)", c.tag))
		readerCase := m.to.caseOf(c.tag)
		if readerCase == nil {
			r.recordLoss(at, "is a member that the reader does not have")
			s.cases = append(s.cases, branch{c.member, nil})
			continue
		}
		common = true
		payload, err := r.build(match{c.payload, readerCase.payload, false}, at)
		if err != nil {
			return err
		}
		s.cases = append(s.cases, branch{readerCase.member, payload})
	}
	if !common && len(m.from.cases) > 0 && len(m.to.cases) > 0 { // a saved state describes only the members that it has
		return m.disjointError(path, "member")
	}
	return nil
}

// recordLoss records a field that the reader's type cannot always represent, unless a loss is already recorded.
func (r *resolver) recordLoss(path, format string, args ...any) {
	if r.loss == nil {
		r.loss = fmt.Errorf("%w: %s "+format, append([]any{ErrLoss, subject(path)}, args...)...)
	}
}

func (m match) mismatchError(path string) error {
	err := fmt.Errorf("%s is written as %s and read as %s", subject(path), m.from.goSyntax(), m.to.goSyntax())
	if m.mixesUUIDs() {
		err = fmt.Errorf("%w; a program that has moved to Go's package uuid must call codec.RegisterUUID", err)
	}
	if o := m.to.opaque; o != nil && o.registered != nil {
		return &codecMismatchError{err, o.typ}
	}
	return err
}

func (m match) disjointError(path, part string) error {
	return fmt.Errorf("%s is written and read as types without a %s in common", subject(path), part)
}

// subject returns the subject of an error message for a path in a value.
func subject(path string) string {
	if path == "" {
		return "the value"
	}
	return "field " + path
}

// goSyntax returns the type of s in Go syntax, for error messages.
func (s *shape) goSyntax() string {
	switch s.kind {
	case kOption:
		return "*" + s.elem.shortName()
	case kSlice, kBytes:
		return "[]" + s.elem.shortName()
	case kArray, kRaw:
		return "[" + strconv.Itoa(s.len) + "]" + s.elem.shortName()
	case kMap:
		return "map[" + s.key.shortName() + "]" + s.elem.shortName()
	default:
		return s.shortName()
	}
}

// shortName is like goSyntax, but omits element types, which can be infinitely recursive.
func (s *shape) shortName() string {
	switch s.kind {
	case kBinary, kProto:
		return s.name
	default:
		return goNames[s.kind]
	}
}

var goNames = [...]string{
	kBool: "bool", kString: "string", kTime: "time.Time", kBigInt: "big.Int", kBigRat: "big.Rat",
	kU8: "uint8", kU16: "uint16", kU32: "uint32", kU64: "uint64", kUint: "uint64",
	kI8: "int8", kI16: "int16", kI32: "int32", kI64: "int64", kInt: "int64",
	kF32: "float32", kF64: "float64", kF32Key: "float32", kF64Key: "float64",
	kOption: "pointer", kSlice: "slice", kBytes: "slice", kArray: "array", kRaw: "array", kMap: "map", kStruct: "struct", kUnion: "interface",
}
