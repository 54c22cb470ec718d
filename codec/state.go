package codec

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync"
	"unsafe"
)

// stateMagic starts a saved state. The length of a description follows as a varint, then the description, and then a value of that
// type in the postcard format. The type has only what the value uses; see usage.
const stateMagic = "mosaik state 1\n"

// State saves and restores a variable, such as the state of a state machine. Equal values are saved as equal bytes, also by versions
// of the type that differ in unused fields or union members, in the order of fields, or in the width of integers other than the
// elements of byte slices and byte arrays.
//
// Freeze and Restore access the variable, so they must not run while it is modified.
type State struct {
	prog     *program
	variable unsafe.Pointer
	// sizeHint is the size of the latest encoding, which spares the next one from growing its buffer.
	sizeHint int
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
	return &State{prog: prog, variable: variable}, nil
}

// Freeze encodes the current value of the variable. The result does not refer to the variable, and its WriteTo may be called
// concurrently and any number of times. The first call does the rest of the work, so that Freeze itself is as fast as Append.
func (s *State) Freeze() (io.WriterTo, error) {
	prog := s.prog
	encoded, err := prog.append(make([]byte, 0, s.sizeHint+s.sizeHint/16), s.variable) // leaves room for the state to grow
	if err != nil {
		return nil, err
	}
	s.sizeHint = len(encoded)
	return frozenState(sync.OnceValues(func() ([]byte, error) { return saveState(prog.root, encoded) })), nil
}

// frozenState returns a saved state.
type frozenState func() ([]byte, error)

// WriteTo implements [io.WriterTo].
func (f frozenState) WriteTo(w io.Writer) (int64, error) {
	saved, err := f()
	if err != nil {
		return 0, err
	}
	return bytes.NewReader(saved).WriteTo(w)
}

// saveState converts an encoded value of the shape root to a saved state.
func saveState(root *shape, encoded []byte) ([]byte, error) {
	reduced, err := usedShapeOf(root, encoded)
	if err != nil {
		return nil, fmt.Errorf("%w: %v: %w", ErrValue, root.typ, err)
	}
	description := describe(reduced)
	used, err := parse(description)
	if err != nil {
		return nil, fmt.Errorf("%w %v: %w", ErrType, root.typ, err)
	}
	x := &resolver{done: map[match]*shape{}, dropsOnlyZeros: true}
	converted, err := x.build(match{root, used, false}, "")
	if err != nil {
		return nil, err
	}
	out := make([]byte, 0, len(stateMagic)+binary.MaxVarintLen32+len(description)+len(encoded))
	out = append(appendUvarint(append(out, stateMagic...), uint64(len(description))), description...)
	return x.fieldConverter(root.typ.String(), converted).Append(out, encoded)
}

// Restore replaces the value of the variable with a saved state, which another version of the type may have written. The rules are
// those of [Resolve] and [Former], but Restore returns an [ErrLoss] rather than drop a field that has data. Fields that the saved
// state does not use become zero, and excluded fields of the variable keep their values. No map is nil afterwards, except inside a
// type that has its own encoding.
//
// The input is trusted to be no larger in memory than the value that was saved. After an error, the variable must not be used.
func (s *State) Restore(from io.Reader) error {
	saved, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	rest, isState := bytes.CutPrefix(saved, []byte(stateMagic))
	r := reader{buf: rest}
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
	for _, step := range s.prog.steps {
		reflect.NewAt(step.shape.typ, unsafe.Add(s.variable, step.offset)).Elem().SetZero()
	}
	if err := r.finish(r.readSteps(root.flatten(0, "", nil), s.variable, MaxDepth)); err != nil {
		return r.wrapError(own.typ, err)
	}
	newInitializer(own.root).initialize(own.root, s.variable)
	return nil
}
