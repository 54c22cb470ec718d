package functions

import (
	"context"

	"github.com/mosaik-go/mosaik"
)

// Def is the declaration of a function: its name, its types and the options for both sides. It is usually stored in a
// package variable.
//
//	var Greet = functions.Define[string, string]("greet", functions.Idempotent())
//	...
//	_, err := Greet.Serve(net, greet)  // on one node
//	caller, err := Greet.Caller(net)   // on another node
//
// Invalid options are reported by Serve and Caller.
type Def[Q, R any] struct {
	name string
	opts []Option
}

// Define declares a function with a name and the options for handlers and callers.
func Define[Q, R any](name string, opts ...Option) Def[Q, R] { return Def[Q, R]{name, opts} }

// Serve calls [Serve] with the name and the options of the definition.
func (d Def[Q, R]) Serve(net *mosaik.Network, fn func(ctx context.Context, q Q) (R, error)) (*Handler, error) {
	return Serve(net, d.name, fn, d.opts...)
}

// Caller calls [NewCaller] with the name and the options of the definition.
func (d Def[Q, R]) Caller(net *mosaik.Network) (*Caller[Q, R], error) {
	return NewCaller[Q, R](net, d.name, d.opts...)
}
