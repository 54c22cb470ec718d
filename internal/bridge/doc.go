// Package bridge lets the packages of this module call private operations of the public packages groups and
// collections.
//
// Each such operation is a hook: a method of the interface variable [Groups] or [Collections]. The file bridge.go of
// the public package implements the interface, and assigns the variable in its init function, so a caller must import
// that package. Hooks are methods because the linker omits a method that a program never calls, but keeps every
// function that init assigns.
//
// The public packages import this package, so it cannot name their types. A value of such a type is passed as any, the
// hook's comment names the type, and the receiver asserts it:
//
//	opts = append(opts, bridge.Collections.Passive().(collections.Option))
//
// The subpackages have no hooks. They declare what both sides share: types, errors, context values that modify a public
// call, and optional interfaces of state machines.
package bridge
