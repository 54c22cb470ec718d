package gojson

import (
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// A survey cannot see the types of the values in an interface, so Marshal examines each struct when it writes it.

// rejectLoss is the hook that fails for a struct whose JSON would lack some of its data.
func rejectLoss(_ *jsontext.Encoder, v any) error {
	if value := reflect.ValueOf(v).Elem(); value.Kind() == reflect.Struct {
		if err := inspectionOf(value.Type()).check(value); err != nil {
			return err
		}
	}
	return errors.ErrUnsupported // selects the default
}

// writePlain is the hook that spares a value of JSON's own types the other hooks, which would take most of the time.
func writePlain(e *jsontext.Encoder, v *any) error {
	if !isPlain(*v, maxPlainDepth) {
		return errors.ErrUnsupported
	}
	return json.MarshalEncode(e, *v, noHooks)
}

var noHooks = json.WithMarshalers(new(json.Marshalers)) // package json panics for nil

// maxPlainDepth stops the search of isPlain in a cycle.
const maxPlainDepth = 8

// isPlain reports whether v consists only of common types that need no hook.
func isPlain(v any, depth int) bool {
	isOther := func(part any) bool { return depth == 0 || !isPlain(part, depth-1) }
	switch v := v.(type) {
	case nil, bool, string, int, int64, float64, jsonv1.Number, jsonv1.RawMessage:
		return true
	case *any:
		return v == nil || !isOther(*v)
	case []any:
		return !slices.ContainsFunc(v, isOther)
	case map[string]any:
		for _, part := range v {
			if isOther(part) {
				return false
			}
		}
		return true
	default:
		return false
	}
}

// inspection holds what JSON omits of a struct type.
type inspection struct {
	// err is set if no value of the type is acceptable.
	err error
	// hidden holds the unexported fields, also in embedded structs. Index is the whole path.
	hidden     []reflect.StructField
	hasMembers bool
}

var inspections sync.Map // reflect.Type -> *inspection

func inspectionOf(t reflect.Type) *inspection {
	if in, ok := inspections.Load(t); ok {
		return in.(*inspection)
	}
	in := new(inspection)
	if marshalsItself(t) {
		in.err = checkPromotedMethods(t, t.String())
	} else {
		in.err = checkNames(t, t.String())
		in.addFields(t, nil, nil)
		// The type of an error is data too, as for context.DeadlineExceeded.
		if !in.hasMembers && (len(in.hidden) > 0 || implements[error](t)) {
			in.err = fmt.Errorf("%v has no exported fields; convert it, or give it the method MarshalJSON", t)
		}
	}
	inspections.Store(t, in)
	return in
}

// addFields adds the fields of the struct t, which has the given index path. outer lists the structs that embed it.
func (in *inspection) addFields(t reflect.Type, index []int, outer []reflect.Type) {
	if isLock(t) || slices.Contains(outer, t) {
		return
	}
	for f := range t.Fields() {
		f.Index = slices.Concat(index, f.Index)
		switch m := MemberOf(f); {
		case m.isExcluded(), isLock(pointee(f.Type)), isMessageCache(t, f):
		case m.Promotes:
			in.addFields(pointee(f.Type), f.Index, append(outer, t))
		case f.IsExported() || isEmbeddedStruct(f):
			in.hasMembers = true
		default:
			in.hidden = append(in.hidden, f)
		}
	}
}

// check returns an error if JSON would omit data of a value of the type.
func (in *inspection) check(value reflect.Value) error {
	if in.err != nil {
		return in.err
	}
	for _, f := range in.hidden {
		// The error means that an embedded pointer is nil.
		if field, err := value.FieldByIndexErr(f.Index); err == nil && !field.IsZero() {
			return fmt.Errorf("%v.%s is set but not exported, so JSON would omit it; export it, exclude it with the tag `json:\"-\"`, "+
				"or convert the value", value.Type(), f.Name)
		}
	}
	return nil
}

// isLock reports whether t is a mutex, which the caller may hold during the write.
func isLock(t reflect.Type) bool {
	return t == reflect.TypeFor[sync.Mutex]() || t == reflect.TypeFor[sync.RWMutex]()
}

// isMessageCache reports whether f is a field of a generated protobuf message t that the runtime sets when it uses the message.
func isMessageCache(t reflect.Type, f reflect.StructField) bool {
	return (f.Name == "state" || f.Name == "sizeCache") && strings.HasPrefix(t.Field(0).Type.PkgPath(), "google.golang.org/protobuf/")
}
