package codec

import "strings"

// partError is an error in a part of a state.
type partError struct {
	path string // such as Tickets[].Assignee
	err  error
}

// maxPathLength is the length in bytes from which a path gets no further outer parts, because a state can be very deep.
const maxPathLength = 200

func (e *partError) Error() string { return e.path + ": " + e.err.Error() }
func (e *partError) Unwrap() error { return e.err }

// inPart returns the error of a field or an element for the enclosing value. name may be empty.
func inPart(name string, err error) error {
	e, ok := err.(*partError)
	switch {
	case name == "":
		return err
	case !ok:
		return &partError{name, err}
	case len(e.path) >= maxPathLength:
		e.path = "…" + strings.TrimPrefix(e.path, "…")
	case strings.HasPrefix(e.path, "["):
		e.path = name + e.path
	default:
		e.path = name + "." + e.path
	}
	return e
}

// inObject returns the error of an object for the whole state. Many paths can lead to an object, so it names its type.
func inObject(number int, s *shape, err error) error {
	if number == 0 {
		return err
	}
	return inPart("(*"+s.typ.String()+")", err)
}
