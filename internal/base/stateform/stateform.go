// Package stateform lets a group choose the form in which package codec writes a frozen state. The choice travels in the
// io.Writer, so it also passes through a view that the application has wrapped.
package stateform

import "io"

// Form is a way to write a state.
type Form uint8

const (
	// Exact restores to a state that behaves like the saved one. It is the form for any other io.Writer.
	Exact Form = iota
	// Portable is what v0.15 writes and reads. It omits time zones and the sharing of pointers, and some states do not
	// have this form.
	Portable
	// Digest is a hash of the state that ignores time zones and the sharing of pointers. It cannot be restored.
	Digest

	// Forms is the number of forms.
	Forms = iota
)

// Writer asks a frozen state for a form.
type Writer struct {
	io.Writer
	Form Form

	// MayDiffer is set by the state if a correct member can write other bytes for it in the form Exact.
	MayDiffer bool
}
