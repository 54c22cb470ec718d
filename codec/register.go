package codec

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"sync"

	"github.com/mosaik-go/mosaik/internal/base/gojson"
)

// Register gives a codec to the type T, which the program need not own. T then works wherever [For] and [Key] are used, and
// the codec takes precedence over its fields and its binary methods. If T is a pointer type, the codec is for the type that it
// points to. Both functions receive a pointer to the value, so their parameter type P is that pointer type or any:
//
//	func init() {
//		codec.Register[types.Block]("rlp", rlp.EncodeToBytes, rlp.DecodeBytes)
//		codec.Register[engine.ExecutableData]("json", json.Marshal, json.Unmarshal)
//	}
//
// marshal must return equal bytes for equal values, and keys sort by these bytes. unmarshal must not retain its input. Both must
// be safe for concurrent use.
//
// name identifies the encoding, and may contain letters, digits, _ and -. Programs reject each other unless they have registered
// the same name for T, so change the name if the bytes change. [Former] reads data that was stored before T had a codec.
//
// Register panics if T has a codec with another name, if a codec that contains T has already been created, or if T is unnamed,
// predeclared, or a type that mosaik's own data contains, such as time.Time. It also panics if marshal is json.Marshal, and would omit
// an unexported field.
func Register[T, P any](name string, marshal func(P) ([]byte, error), unmarshal func([]byte, P) error) {
	t := registrable(reflect.TypeFor[T]())
	var err error
	if reflect.ValueOf(marshal).Pointer() == reflect.ValueOf(json.Marshal).Pointer() { // it silently omits unexported fields
		err = gojson.CheckStandard(t)
	}
	if err == nil {
		err = register(t, reflect.TypeFor[P](), &registration{
			name:      name,
			marshal:   func(v any) ([]byte, error) { return marshal(v.(P)) },
			unmarshal: func(src []byte, v any) error { return unmarshal(src, v.(P)) },
		})
	}
	if err != nil {
		panic(fmt.Errorf("codec: cannot register %v: %w", t, err))
	}
}

// Unregistered makes a codec ignore the result of [Register] for T. The codec then works with programs that have not registered T.
func Unregistered[T any]() Option {
	return func(c *config) error {
		*c = c.without(registrable(reflect.TypeFor[T]()))
		return nil
	}
}

// registration is a codec that was passed to Register. Its functions take pointers to values.
type registration struct {
	name      string
	marshal   func(v any) ([]byte, error)
	unmarshal func(src []byte, v any) error
}

// registry holds the registration of each type. The entry is nil if a codec has used the type without one.
var registry sync.Map // reflect.Type -> *registration

// registrable returns the type that a codec for t belongs to.
func registrable(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

func register(t, parameter reflect.Type, r *registration) error {
	// The definitions of collections and other data of mosaik itself contain these types, and all programs must read them.
	isShared := t.PkgPath() == "time" || strings.HasPrefix(t.PkgPath(), "encoding/json") || strings.HasSuffix(t.PkgPath(), "/mosaik/id")
	switch {
	case r.name == "" || strings.ContainsFunc(r.name, func(c rune) bool { return !isNameRune(c) }):
		return fmt.Errorf("the name %q must consist of letters, digits, _ and -", r.name)
	case t.PkgPath() == "" || isShared:
		return fmt.Errorf("its encoding is fixed; declare a type of your own, as in type Name %v", t)
	case !reflect.PointerTo(t).AssignableTo(parameter):
		return fmt.Errorf("the functions take a %v, but must take a *%v or any", parameter, t)
	}
	entry, _ := registry.LoadOrStore(t, r)
	switch first := entry.(*registration); {
	case first == nil:
		return fmt.Errorf("a codec already uses it; call Register earlier, such as in an init function, and create no codec with %v before that", t)
	case first.name != r.name:
		return fmt.Errorf("it already has the codec %q", first.name)
	}
	return nil
}

// registrationOf returns the codec of t, or nil if it has none. t cannot be registered afterwards, because two codecs of one
// program would disagree.
func (c config) registrationOf(t reflect.Type) *registration {
	if c.unregistered[t] || t.PkgPath() == "" {
		return nil
	}
	if c.readsBinaryUUIDs && t == uuidType {
		return binaryUUID
	}
	entry, _ := registry.LoadOrStore(t, (*registration)(nil))
	return entry.(*registration)
}

// without returns a copy of c that ignores the registration of t.
func (c config) without(t reflect.Type) config {
	all := map[reflect.Type]bool{t: true}
	maps.Copy(all, c.unregistered)
	c.unregistered = all
	return c
}

// withRegisterAdvice adds the remedy for the struct t to the error of a field, unless the error has one for an inner type.
func withRegisterAdvice(err error, t reflect.Type) error {
	if t.PkgPath() == "" || strings.Contains(err.Error(), "codec.Register[") {
		return err
	}
	return fmt.Errorf("%w; change the field, or %s", err, registerAdvice(t))
}

// registerAdvice is the remedy for a type that has no suitable encoding. It suggests no format, because encoding/json would silently
// omit unexported fields.
func registerAdvice(t reflect.Type) string {
	if t.PkgPath() == "time" { // Register rejects it
		return "store a string instead, such as the name of a time zone"
	}
	return fmt.Sprintf("give the type a codec, as in codec.Register[%v](name, marshal, unmarshal)", t)
}
