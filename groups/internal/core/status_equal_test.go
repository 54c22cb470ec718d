package core

import (
	"reflect"
	"slices"
	"testing"
)

// eachChange changes each value that is reachable from v in turn, and calls check with its path. It first gives empty
// slices and nil pointers an element.
func eachChange(v reflect.Value, path string, check func(path string)) {
	old := reflect.New(v.Type()).Elem()
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			eachChange(v.Field(i), path+"."+v.Type().Field(i).Name, check)
		}
		return
	case reflect.Slice, reflect.Array:
		if v.Len() == 0 {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		}
		eachChange(v.Index(0), path, check)
		return
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		eachChange(v.Elem(), path, check)
		return
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("x")
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
	check(path)
	v.Set(old)
}

// A status is published when any field changes, other than the positions and times.
func TestStatusComparesAllFields(t *testing.T) {
	t.Parallel()
	ignored := []string{".Committed", ".RaftIndex", ".Since", ".LogFirst", ".LogLast", ".LogBytes", ".Behind", ".Members.LastSeen", ".Missing.LastContact"}
	var a, b Status
	eachChange(reflect.ValueOf(&a).Elem(), "", func(string) {})
	eachChange(reflect.ValueOf(&b).Elem(), "", func(string) {})
	eachChange(reflect.ValueOf(&b).Elem(), "", func(path string) {
		if same := a.sameExceptPositions(&b); same != slices.Contains(ignored, path) {
			t.Errorf("after a change of %s, the statuses are the same: %v", path, same)
		}
	})
}
