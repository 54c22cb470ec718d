package coding

import (
	"net/netip"
	"reflect"
	"time"
)

// HasReferences reports whether a copy of a value of type t can share mutable memory with the original. It also examines
// unexported and excluded fields, because a type's own decoder can set them.
func HasReferences(t reflect.Type) bool {
	if t == reflect.TypeFor[*time.Location]() || t == reflect.TypeFor[netip.Addr]() {
		return false // time zones and IPv6 zones are immutable
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.UnsafePointer, reflect.Slice, reflect.Map, reflect.Interface, reflect.Chan, reflect.Func:
		return true
	case reflect.Array:
		return t.Len() > 0 && HasReferences(t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if HasReferences(f.Type) {
				return true
			}
		}
	}
	return false
}
