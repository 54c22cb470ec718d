// Package bridge lets the packages of this module call private operations of the public packages groups and
// collections.
//
// Each such operation is a hook: a function variable that this package declares, and that the public package assigns
// once, in the init function of its bridge.go. To add a hook, declare it in groups.go or collections.go, and assign it
// there. A caller must import the public package, because the hook is nil otherwise.
//
// The public packages import this package, so it cannot name their types. A value of such a type is passed as any, the
// hook's comment names the type, and the receiver asserts it:
//
//	opts = append(opts, bridge.Passive().(collections.Option))
//
// The subpackages have no hooks. They declare what both sides share: types, errors, context values that modify a public
// call, and optional interfaces of state machines.
package bridge
