package codec

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"

	"google.golang.org/protobuf/proto"

	"github.com/mosaik-go/mosaik/internal/base/panics"
)

var (
	marshalProto   = proto.MarshalOptions{Deterministic: true}
	unmarshalProto = proto.UnmarshalOptions{RecursionLimit: MaxDepth}
)

// Proto returns the codec for a protobuf message type. M must be a pointer to a generated message struct. [For] returns
// the same codec for such types.
//
// The fingerprint covers only the full name of the message. It therefore distinguishes message types, but lets fields
// evolve according to the protobuf rules. [Strict] also describes the fields.
//
// Protobuf guarantees a deterministic encoding only among programs that are built with the same version of the protobuf
// module, so do not compare bytes from different programs. Decode accepts messages that are nested at most [MaxDepth]
// deep.
func Proto[M proto.Message]() (Codec[M], error) {
	t := reflect.TypeFor[M]()
	name, ok, err := messageName(t)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w %v: %w", ErrType, t, err)
	case !ok:
		return nil, fmt.Errorf("%w %v: not a pointer to a generated protobuf message", ErrType, t)
	}
	return (*externalCodec[M])(protoFormat(t, name, config{}.without(t.Elem()))), nil
}

var (
	protoMessage = reflect.TypeFor[proto.Message]()
	protoReflect = method{"ProtoReflect", protoMessage,
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("ProtoReflect") }}
)

// messageName returns the full protobuf name of t, if t is a pointer to a message.
func messageName(t reflect.Type) (name string, ok bool, err error) {
	if t.Kind() != reflect.Pointer || t.Elem().Kind() != reflect.Struct || !t.Implements(protoMessage) {
		return "", false, nil
	}
	if protoReflect.promotedFrom(t.Elem()) != "" {
		return "", false, nil // The message is an embedded field.
	}
	m := reflect.Zero(t).Interface().(proto.Message)
	if p := panics.Catch(func() { name = string(m.ProtoReflect().Descriptor().FullName()) }); p != nil {
		return "", false, errNoDescriptor // A nil dynamic message has no descriptor.
	}
	return name, true, nil
}

var errNoDescriptor = errors.New("a protobuf message without generated code")

const protoFormatName = "proto/1"

// protoFormat returns the format for the pointer type t, whose messages have the given full name.
func protoFormat(t reflect.Type, name string, cfg config) *external {
	return &external{protoFormatName, leafProgram(&shape{kind: kProto, typ: t.Elem(), name: name}, cfg), appendMessage, decodeMessage}
}

// appendMessage appends the encoding of a message. v points to the message pointer.
func appendMessage(dst []byte, v any) ([]byte, error) {
	m := reflect.ValueOf(v).Elem().Interface().(proto.Message)
	if !m.ProtoReflect().IsValid() {
		return dst, errNil
	}
	return marshalProto.MarshalAppend(dst, m)
}

// decodeProto decodes a message with the shape s.
func (s *shape) decodeProto(src []byte, m proto.Message) error {
	return s.decodeError(cmp.Or(unmarshalProto.Unmarshal(src, m), s.checkKnown(src)))
}

// decodeMessage decodes a new message and stores it in the message pointer that v points to.
func decodeMessage(src []byte, v any) error {
	at := reflect.ValueOf(v).Elem()
	m := at.Interface().(proto.Message).ProtoReflect().New().Interface()
	if err := unmarshalProto.Unmarshal(src, m); err != nil {
		return err
	}
	at.Set(reflect.ValueOf(m))
	return nil
}
