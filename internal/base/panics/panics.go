// Package panics guards calls of application code. It is the only package of the module that calls recover. The caller
// must return or log each [Panic] that it receives. docs/reference/callbacks.md lists the guarded calls.
//
// Nothing can stop runtime.Goexit, which t.Fatal calls, so the three guards differ in how they treat it. [Isolate]
// survives it at the cost of a goroutine, [Handle] cleans up before the goroutine exits, and [Catch] ignores it.
package panics

import (
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
)

var errGoexit = errors.New("runtime.Goexit was called, for example by t.Fatal")

// Panic describes a call that panicked or called runtime.Goexit. It does not wrap Value, so that callers cannot mistake
// it for an error that the call returned.
type Panic struct {
	Value any    // value passed to panic, or an error that names runtime.Goexit
	Stack []byte // as returned by [debug.Stack]

	callers []uintptr
}

func (p *Panic) Error() string { return fmt.Sprintf("panic: %v", p.Value) }

// Exited reports whether the call ended with runtime.Goexit.
func (p *Panic) Exited() bool { return p.Value == errGoexit }

// Frames returns up to 32 calls between the panic and the guard, innermost first. It omits the runtime's functions.
func (p *Panic) Frames() (all []runtime.Frame) {
	own := reflect.TypeFor[Panic]().PkgPath() + "."
	frames := runtime.CallersFrames(p.callers)
	for f, more := frames.Next(); more && !strings.HasPrefix(f.Function, own); f, more = frames.Next() {
		if !strings.HasPrefix(f.Function, "runtime.") {
			all = append(all, f)
		}
	}
	return all
}

// Handle calls f, and then failed if f panics or calls runtime.Goexit. After runtime.Goexit, Handle does not return, so
// failed must complete or hand over the goroutine's work. Handle does not allocate if f returns.
func Handle(f func(), failed func(*Panic)) {
	returned := false
	defer func() {
		if !returned {
			failed(newPanic(recover()))
		}
	}()
	f()
	returned = true
}

func newPanic(value any) *Panic {
	if value == nil {
		value = errGoexit
	}
	const skip = 3 // runtime.Callers, newPanic and the deferred function of Handle
	callers := make([]uintptr, 32)
	return &Panic{Value: value, Stack: debug.Stack(), callers: callers[:runtime.Callers(skip, callers)]}
}

// Catch calls f and returns its panic, or nil. runtime.Goexit ends the calling goroutine. Catch does not allocate if f
// returns.
func Catch(f func()) (caught *Panic) {
	Handle(f, func(p *Panic) { caught = p })
	return caught
}

// Isolate calls f in a new goroutine and waits for it. It returns nil unless f panics or calls runtime.Goexit. It
// allocates, so hot paths use [Handle].
func Isolate(f func()) (caught *Panic) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		Handle(f, func(p *Panic) { caught = p })
	}()
	<-done
	return caught
}
