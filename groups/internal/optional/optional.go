// Package optional finds the methods FlushState and CloseState of a state machine, which have two valid signatures each.
//
// Groups and package machinetest both use it, so they call the same methods. Its functions are safe for concurrent use.
package optional

import (
	"errors"
	"fmt"
	"reflect"
)

// Flush returns the FlushState method of a state machine, or nil if it has none with a valid signature.
func Flush(machine any) func() error {
	switch m := machine.(type) {
	case interface{ FlushState() error }:
		return m.FlushState
	case interface{ FlushState() }:
		return func() error { m.FlushState(); return nil }
	}
	return nil
}

// Close returns the CloseState method of a state machine, or nil if it has none with a valid signature.
func Close(machine any) func() error {
	switch m := machine.(type) {
	case interface{ CloseState() error }:
		return m.CloseState
	case interface{ CloseState() }:
		return func() error { m.CloseState(); return nil }
	}
	return nil
}

// method describes an optional method.
type method struct {
	name string
	bind func(machine any) func() error
	// find calls MethodByName with a constant. With a variable, the linker would keep all exported methods of every program.
	find func(reflect.Type) (reflect.Method, bool)
}

var methods = []method{
	{"FlushState", Flush, func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("FlushState") }},
	{"CloseState", Close, func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("CloseState") }},
}

// Check returns an error if a state machine declares or embeds a FlushState or CloseState that [Flush] or [Close] does not
// find. The error names the reason and the valid signatures. machine must not be nil.
func Check(machine any) error {
	var errs []error
	for _, m := range methods {
		if m.bind(machine) != nil {
			continue
		}
		if reason := m.whyNotFound(reflect.TypeOf(machine)); reason != "" {
			errs = append(errs, fmt.Errorf("%[1]s is never called, because %[2]s; %[3]T needs %[1]s() error or %[1]s()", m.name, reason, machine))
		}
	}
	return errors.Join(errs...)
}

// whyNotFound explains why bind does not find the method in t. It returns "" if t is not meant to have the method.
func (m method) whyNotFound(t reflect.Type) string {
	if _, ok := m.find(t); ok {
		return "it has another signature"
	}
	if _, ok := m.find(reflect.PointerTo(t)); ok {
		return "it has a pointer receiver and newMachine returns a value"
	}
	if field := m.findEmbedded(t, map[reflect.Type]bool{}); field != nil {
		return fmt.Sprintf("another method or field has that name, so Go does not promote it from the embedded %v", field)
	}
	return ""
}

// findEmbedded returns a type that t embeds at any depth and that has the method, or nil.
func (m method) findEmbedded(t reflect.Type, seen map[reflect.Type]bool) reflect.Type {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || seen[t] { // a struct can embed a pointer to itself
		return nil
	}
	seen[t] = true
	for field := range t.Fields() {
		if !field.Anonymous {
			continue
		}
		for _, receiver := range []reflect.Type{field.Type, reflect.PointerTo(field.Type)} {
			if _, ok := m.find(receiver); ok {
				return field.Type
			}
		}
		if found := m.findEmbedded(field.Type, seen); found != nil {
			return found
		}
	}
	return nil
}
