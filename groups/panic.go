package groups

import (
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// PanicError describes a panic in the state machine, usually in Apply. The panic does not propagate to the program.
// Instead the group fails on this node: all pending calls fail, and their errors and Status().Failed wrap the
// PanicError. Use [errors.As] to get it. Because all members apply the same command, they usually all fail in the same
// way. A call of [runtime.Goexit], as in t.Fatal, counts as a panic whose Value is an error. An error that FlushState
// returns also counts as a panic, and Value wraps that error.
//
// The commands before Index were applied, except for those that a [StateFlusher] had not flushed yet. The node logs Index and
// Stack, but not the command.
type PanicError struct {
	Value any    // value passed to panic
	Stack []byte // stack of the panicking goroutine, as returned by [runtime/debug.Stack]

	// Index is the index of the command, or zero if the panic was not in Apply, ApplyBatch or FlushState. Count is 1 for
	// Apply. Otherwise it is the size of the batch or run that starts at Index; any of its commands may be the cause.
	Index Index
	Count int

	// Command is the command, of type C, or a []C if Count is not 1. It is nil if it cannot be decoded.
	Command any
}

func (e *PanicError) Error() string {
	at := ""
	switch {
	case e.Index == 0:
	case e.Count == 1:
		at = fmt.Sprintf(" at command %d", e.Index)
	default:
		at = fmt.Sprintf(" at one of commands %d to %d", e.Index, e.Index+Index(e.Count)-1)
	}
	return fmt.Sprintf("groups: the state machine panicked%s: %v", at, e.Value)
}

// Unwrap returns Value if it is an error.
func (e *PanicError) Unwrap() error {
	err, _ := e.Value.(error)
	return err
}

func newPanicError(value any, stack []byte) error { return &PanicError{Value: value, Stack: stack} }

// catchPanic calls application code and converts a panic or runtime.Goexit into a *PanicError.
func catchPanic(call func()) error {
	if p := panics.Isolate(call); p != nil {
		return newPanicError(p.Value, p.Stack)
	}
	return nil
}

// panicAttrs returns the additional log attributes for a group that failed with cause.
func panicAttrs(cause error) (attrs []any) {
	if p, ok := errors.AsType[*PanicError](cause); ok {
		if p.Index != 0 {
			attrs = append(attrs, "index", p.Index)
		}
		attrs = append(attrs, "stack", string(p.Stack))
	}
	return attrs
}

// LocatePanic implements host.StateMachine.
func (a *adapter[C, Q, R]) LocatePanic(failure error, items []core.Item) core.Index {
	if p, ok := errors.AsType[*PanicError](failure); ok {
		p.Index, p.Count = Index(a.applying.first), a.applying.count
		if again := panics.Isolate(func() { p.Command = a.panickedCommand(items) }); again != nil {
			p.Stack = fmt.Appendf(p.Stack, "\ncannot decode the command for this report: %v\n", again)
		}
	}
	if a.flushState != nil {
		return items[0].First // no command of the run was flushed
	}
	return a.applying.first
}
