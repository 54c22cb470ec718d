package replica

import "io"

// Opaque is a replica whose state is hidden from the compiler. Tests of other packages use it to act as a version 2
// replica, because each package that can reach a Replica compiles its B-trees again.
type Opaque interface {
	Apply(LogPosition, *Command) Result
	Snapshot() io.WriterTo
	Restore(io.Reader) error
}

// NewOpaque returns an empty replica.
//
//go:noinline
func NewOpaque(kind Kind) Opaque { return opaque{New(kind)} }

type opaque struct{ r *Replica }

func (o opaque) Apply(at LogPosition, c *Command) Result { return o.r.Apply(at, c) }
func (o opaque) Snapshot() io.WriterTo                   { return o.r.Freeze() }
func (o opaque) Restore(from io.Reader) error            { return o.r.Restore(from) }
