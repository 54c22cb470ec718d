package codec

import (
	"bytes"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unsafe"

	"github.com/mosaik-go/mosaik/internal/base/stateform"
)

// State saves and restores a variable, such as the state of a state machine. It accepts values that the codec from [For] rejects
// or changes:
//
//   - Strings may have any bytes, and interfaces may be nil.
//   - Pointers that were equal are equal again, also in cycles, and a chain of pointers may have any length. Maps, slices and
//     interfaces may be nested 65,536 levels deep without a pointer.
//   - A time keeps its zone, or its offset if the host that restores it cannot load the zone.
//
// A pointer to the variable, to a field, or to an element of an array or a slice points there again, and such a slice keeps its
// capacity. Other slices lose their spare capacity, and a restore makes separate copies of a map or of such another slice that occurs
// twice. A pointer into a byte slice points to a copy.
//
// Equal values with the same sharing, zones and kept capacities are saved as equal bytes. If a value needs none of the above, that also
// holds for versions of the type that differ in unused fields or union members, in the order of fields, or in the width of integers
// other than the elements of byte slices and byte arrays.
//
// Freeze and Restore access the variable, so they must not run while it is modified.
type State struct {
	prog     *program
	variable unsafe.Pointer
	// hasPointers is set if the type has any.
	hasPointers bool
	// mayDiffer is set if the type lets correct members differ in sharing, in zones, or in the names of type arguments.
	mayDiffer bool
	lastSize  frozenSize
}

// StateOf returns the State for the variable that pointer points to. It accepts the same types and options as [For].
func StateOf[T any](pointer *T, opts ...Option) (*State, error) {
	return stateOf(reflect.TypeFor[T](), unsafe.Pointer(pointer), opts)
}

func stateOf(t reflect.Type, variable unsafe.Pointer, opts []Option) (*State, error) {
	cfg, err := configOf(t, opts)
	if err != nil {
		return nil, err
	}
	if variable == nil {
		return nil, fmt.Errorf("%w %v: the pointer to the state is nil", ErrType, t)
	}
	prog, err := programFor(t, cfg)
	if err != nil {
		return nil, err
	}
	s := &State{prog: prog, variable: variable}
	for _, part := range reachable(prog.root, nil, map[*shape]bool{}) {
		hasPointerMember := slices.ContainsFunc(part.cases, func(c branch) bool { return c.typ.Kind() == reflect.Pointer })
		s.hasPointers = s.hasPointers || part.kind == kOption || hasPointerMember
		s.mayDiffer = s.mayDiffer || s.hasPointers || part.kind == kTime || stableName(part.name) != part.name
	}
	return s, nil
}

// Freeze copies the current value of the variable. The result does not refer to the variable, and its WriteTo may be called
// concurrently and any number of times. The first call does the rest of the work, so that Freeze takes about as long as a deep copy.
//
// If the value cannot be saved, Freeze or WriteTo returns an [ErrValue] with the path of the cause, before anything is written.
// That includes a part whose binary methods or registered codec cannot decode their own output, unless it is the zero value.
func (s *State) Freeze() (io.WriterTo, error) {
	describeError := func(err error) error { return fmt.Errorf("%w: %v: %w", ErrValue, s.prog.typ, err) }
	f, err := freeze(s.prog.root, s.variable, s.hasPointers, s.lastSize)
	if err != nil {
		return nil, describeError(err)
	}
	s.lastSize = f.size()
	once := func(save func() ([]byte, error)) func() ([]byte, error) {
		return sync.OnceValues(func() ([]byte, error) {
			saved, err := save()
			if err != nil {
				return nil, describeError(err)
			}
			return saved, nil
		})
	}
	return &frozenState{
		mayDiffer: s.mayDiffer,
		forms: [stateform.Forms]func() ([]byte, error){
			stateform.Exact:    once(f.saveExact),
			stateform.Portable: once(f.savePortable),
			stateform.Digest:   once(f.checkedDigest),
		},
	}, nil
}

// frozenState is the result of Freeze.
type frozenState struct {
	forms     [stateform.Forms]func() ([]byte, error)
	mayDiffer bool // see State.mayDiffer
}

// WriteTo implements [io.WriterTo].
func (f *frozenState) WriteTo(w io.Writer) (int64, error) {
	request, ok := w.(*stateform.Writer)
	if !ok {
		request = new(stateform.Writer)
	}
	saved, err := f.forms[request.Form]()
	if err != nil {
		return 0, err
	}
	if f.mayDiffer || bytes.HasPrefix(saved, []byte(linkedFormat)) { // that format depends on the version of the type
		request.MayDiffer = true
	}
	return bytes.NewReader(saved).WriteTo(w)
}

// Restore replaces the value of the variable with a saved state, which another version of the type may have written. It follows
// [Resolve] and [Former], but Restore returns an [ErrLoss] rather than drop a field that has data. Fields that the saved
// state does not use become zero, and excluded fields of the variable keep their values. No map is nil afterwards, except inside a
// type that has its own encoding.
//
// The input is trusted to be no larger in memory than the value that was saved. After an error, the variable must not be used.
func (s *State) Restore(from io.Reader) error {
	saved, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	isLinked := bytes.HasPrefix(saved, []byte(linkedFormat))
	isState := isLinked || bytes.HasPrefix(saved, []byte(treeFormat))
	r := reader{buf: saved[min(len(saved), len(treeFormat)):]}
	description, err := r.readPrefixed()
	if !isState || err != nil {
		return fmt.Errorf("%w: the snapshot starts with %.16q, so it has another format; write a Restore that reads both", ErrMalformed, saved)
	}
	own := s.prog
	if former, ok := formerProgram(own, string(description), func(cfg config) *program {
		p, _ := programFor(own.typ, cfg)
		return p
	}); ok {
		own = former
	}
	root, x, err := resolveShapes(string(description), own.root)
	if err != nil {
		return err
	}
	if len(x.unread) > 0 {
		return fmt.Errorf("%w: the snapshot has data in %s, which %v lacks; to remove a field, first let a command set it to zero",
			ErrLoss, strings.Join(x.unread, " and "), own.typ)
	}
	// Unused fields take memory but no input, so the limit of maxInflation does not apply.
	buildSteps(x.done)
	s.prog.root.clear(s.variable)
	if isLinked {
		err = readLinked(&r, root, place{own.root, s.variable})
	} else {
		err = readTree(&r, root, s.variable)
	}
	if err != nil {
		return r.wrapError(own.typ, err)
	}
	initialize(own.root, s.variable, isLinked)
	return nil
}

// clear sets the value at p to zero, except for its excluded fields.
func (s *shape) clear(p unsafe.Pointer) {
	for _, step := range s.steps {
		reflect.NewAt(step.shape.typ, unsafe.Add(p, step.offset)).Elem().SetZero()
	}
}
