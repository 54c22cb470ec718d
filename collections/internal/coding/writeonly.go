package coding

import (
	"bytes"
	"encoding"
	"reflect"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// A program that only writes may have a stub for UnmarshalBinary, while other programs decode its values. CheckDecodes must accept the
// errors of such a stub.

// maxProbeBytes is the size of the largest input with which stubError calls a decoder.
const maxProbeBytes = 64

// stubErrors returns the error messages of the stubs in the type t, which has the description. It skips the types in seen.
func stubErrors(t reflect.Type, description string, seen map[reflect.Type]bool) (messages []string) {
	if seen[t] {
		return nil
	}
	seen[t] = true
	if strings.Contains(description, "binary("+t.String()+")") {
		if err := stubError(t); err != nil {
			return []string{err.Error()}
		}
		return nil
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return stubErrors(t.Elem(), description, seen)
	case reflect.Map:
		return append(stubErrors(t.Key(), description, seen), stubErrors(t.Elem(), description, seen)...)
	case reflect.Struct:
		for f := range t.Fields() {
			messages = append(messages, stubErrors(f.Type, description, seen)...)
		}
	}
	return messages
}

// stubError returns the error of UnmarshalBinary if the method appears to ignore its input: it leaves its receiver zero, and fails in
// the same way for inputs of many sizes. Otherwise stubError returns nil.
func stubError(t reflect.Type) (first error) {
	v := reflect.New(t)
	decoder, ok := reflect.TypeAssert[encoding.BinaryUnmarshaler](v)
	if !ok {
		return nil
	}
	for size := range maxProbeBytes + 1 {
		for fill := range byte(2) { // enumerations and version numbers often start at 1
			err := errorOrPanic(func() error { return decoder.UnmarshalBinary(bytes.Repeat([]byte{fill}, size)) })
			if err == nil || !v.Elem().IsZero() || first != nil && err.Error() != first.Error() {
				return nil
			}
			first = err
		}
	}
	return first
}

// errorOrPanic returns the result of f, or its panic.
func errorOrPanic(f func() error) (err error) {
	if p := panics.Catch(func() { err = f() }); p != nil {
		return p
	}
	return err
}
