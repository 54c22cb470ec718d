package codec

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"sync"

	"google.golang.org/protobuf/proto"
)

// MessageMerger overwrites stored values that contain protobuf messages, and preserves the fields that this program's version of the
// messages lacks. A [Merger] cannot do that, because a description has only the name of a message. A MessageMerger is safe for
// concurrent use.
type MessageMerger struct {
	root *shape
	// bare is true if the value is one message without a length prefix.
	bare bool
	// messages holds this program's version of each message, by name.
	messages map[string]*message
	// parsed caches the shapes of the descriptions that UnknownField has received.
	parsed sync.Map
}

// MergeMessages returns a merger for the values that c encodes. It returns nil if T contains no protobuf message.
func MergeMessages[T any](c Codec[T]) *MessageMerger {
	p := programOf(c)
	if p == nil {
		return nil
	}
	messages := map[string]*message{}
	for _, s := range reachable(p.root, nil, map[*shape]bool{}) {
		if s.kind == kProto {
			messageOf(descriptorOf(s.typ), messages)
		}
	}
	if len(messages) == 0 {
		return nil
	}
	return &MessageMerger{root: p.root, bare: c.Name() == protoFormatName, messages: messages}
}

// UnknownField describes a protobuf field that is set in an encoded value and that this program lacks. It returns an empty string if
// there is none. description belongs to the version of the type that has encoded the value. The merger keeps each description in memory.
func (m *MessageMerger) UnknownField(description string, value []byte) string {
	root, ok := m.parsed.Load(description)
	if !ok {
		s, err := parse(description)
		if err != nil {
			return ""
		}
		root, _ = m.parsed.LoadOrStore(description, s)
	}
	return m.unknownField(root.(*shape), value)
}

// PreferKnown reorders an encoded value in place, so that a oneof that this program has set overrides the alternatives that it does
// not know. Protobuf writes unknown fields last, and a decoder keeps the last alternative.
func (m *MessageMerger) PreferKnown(value []byte) {
	m.eachMessage(m.root, value, func(s *shape, _, encoded []byte) { m.messages[s.name].preferKnown(encoded, maxMessageDepth) })
}

// Merge returns value, extended by the unknown fields of old, which is the value that it replaces. Both are encodings of the merger's
// type. The result may share their memory.
//
// A message keeps its unknown fields if value has a message in the same field or under the same map key. If value has an unknown
// field itself, that field replaces the one in old. The elements of slices and repeated fields have no identity, so Merge returns an
// [ErrLoss] that names a field if value may have modified or replaced an element without carrying its unknown fields.
func (m *MessageMerger) Merge(value, old []byte) ([]byte, error) {
	merged, err := m.merge(m.root, value, old, "")
	if err != nil && !errors.Is(err, ErrLoss) {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return merged, err
}

// Known returns a string that is equal for two encoded values if they differ only in unknown fields.
func (m *MessageMerger) Known(value []byte) string { return m.split(m.root, value).known }

// eachMessage calls f with each outermost message in a value with the shape s. field is the message with its length prefix. eachMessage
// stops at a malformed part.
func (m *MessageMerger) eachMessage(s *shape, value []byte, f func(s *shape, field, encoded []byte)) {
	if m.bare {
		f(s, value, value)
		return
	}
	_ = (&reader{buf: value}).visitMessages(s, MaxDepth, f)
}

func (r *reader) visitMessages(s *shape, depth int, f func(s *shape, field, encoded []byte)) (err error) {
	if depth < 0 {
		return errDepth
	}
	n := 0 // of the elements that follow
	switch start := r.pos; s.kind {
	case kProto:
		encoded, err := r.readPrefixed()
		if err == nil {
			f(s, r.buf[start:r.pos], encoded)
		}
		return err
	case kStruct:
		for i := 0; i < len(s.fields) && err == nil && s.min > 0; i++ {
			err = r.visitMessages(s.fields[i].shape, depth, f)
		}
		return err
	case kUnion:
		c, err := r.readMember(s)
		if err != nil {
			return err
		}
		return r.visitMessages(c.payload, depth-1, f)
	case kOption:
		present, err := r.readFlag(errOption)
		if err != nil || !present {
			return err
		}
		return r.visitMessages(s.elem, depth-1, f)
	case kArray:
		n = s.len
	case kSlice:
		n, err = r.readCount(s.elem.min)
		depth--
	case kMap:
		n, err = r.readMapLen(s)
		depth--
	default:
		_, err = r.skip(s, depth)
		return err
	}
	for ; n > 0 && err == nil && (s.kind == kMap || s.elem.min > 0); n-- {
		if s.kind == kMap {
			_, err = r.skip(s.key, depth)
		}
		if err == nil {
			err = r.visitMessages(s.elem, depth, f)
		}
	}
	return err
}

func (m *MessageMerger) unknownField(s *shape, value []byte) (field string) {
	m.eachMessage(s, value, func(s *shape, _, encoded []byte) {
		if own := m.messages[s.name]; own != nil && field == "" {
			field = own.unknownField(encoded, maxMessageDepth)
		}
	})
	return field
}

// split separates the unknown fields of a value from the rest.
func (m *MessageMerger) split(s *shape, value []byte) element {
	var known, unknown []byte
	rest := value
	m.eachMessage(s, value, func(s *shape, field, encoded []byte) {
		before := cap(rest) - cap(field) // both are parts of value
		known, rest = append(known, rest[:before]...), rest[before+len(field):]
		if normal, err := canonicalMessage(s, encoded); err == nil {
			encoded = m.messages[s.name].strip(normal, &unknown, maxMessageDepth)
		}
		known = append(appendUvarint(known, uint64(len(encoded))), encoded...)
	})
	return element{value, string(append(known, rest...)), string(unknown)}
}

// canonicalMessage returns a message as this program encodes it.
func canonicalMessage(s *shape, encoded []byte) ([]byte, error) {
	v := reflect.New(s.typ).Interface().(proto.Message)
	if err := unmarshalProto.Unmarshal(encoded, v); err != nil {
		return nil, err
	}
	return marshalProto.Marshal(v)
}

// merge merges two complete encodings with the shape s. path names s in errors.
func (m *MessageMerger) merge(s *shape, value, old []byte, path string) ([]byte, error) {
	if m.unknownField(s, old) == "" {
		return value, nil
	}
	r, oldReader := &reader{buf: value}, &reader{buf: old}
	switch s.kind {
	case kProto:
		if m.bare {
			return m.mergeMessage(s, value, old)
		}
		value, err1 := r.readPrefixed()
		old, err2 := oldReader.readPrefixed()
		merged, err3 := m.mergeMessage(s, value, old)
		return append(appendUvarint(nil, uint64(len(merged))), merged...), cmp.Or(err1, err2, err3)
	case kStruct:
		return m.mergeStruct(s, r, oldReader, path)
	case kMap:
		return m.mergeMap(s, r, oldReader, path)
	case kArray, kSlice:
		return m.mergeSlice(s, r, oldReader, path)
	case kUnion:
		now, err1 := r.readMember(s)
		before, err2 := oldReader.readMember(s)
		if err := cmp.Or(err1, err2); err != nil || now.tag != before.tag {
			return value, err
		}
		merged, err := m.merge(now.payload, r.rest(), oldReader.rest(), path)
		return append(appendUvarint(nil, uint64(now.tag)), merged...), err
	default: // a pointer, which is not nil in old
		if optionPayload(value) == nil {
			return value, nil
		}
		merged, err := m.merge(s.elem, value[1:], old[1:], path)
		return append([]byte{1}, merged...), err
	}
}

func (m *MessageMerger) mergeMessage(s *shape, value, old []byte) ([]byte, error) {
	before, err := canonicalMessage(s, old)
	if err != nil { // a writer that does not know the message has stored other bytes
		return value, nil
	}
	own := m.messages[s.name]
	merged, err := canonicalMessage(s, value)
	if err == nil {
		merged, err = own.merge(merged, before)
	}
	if err != nil {
		return nil, err
	}
	if bytes.Equal(merged, before) { // a Merger recognizes an unchanged slice element by its bytes
		merged = bytes.Clone(old)
	}
	own.preferKnown(merged, maxMessageDepth)
	return merged, nil
}

func (m *MessageMerger) mergeStruct(s *shape, r, oldReader *reader, path string) (out []byte, _ error) {
	for _, f := range s.fields {
		value, err1 := r.nextValue(f.shape, MaxDepth)
		old, err2 := oldReader.nextValue(f.shape, MaxDepth)
		merged, err3 := m.merge(f.shape, value, old, joinPath(path, f.name))
		if err := cmp.Or(err1, err2, err3); err != nil {
			return nil, err
		}
		out = append(out, merged...)
	}
	return out, nil
}

func (m *MessageMerger) mergeMap(s *shape, r, oldReader *reader, path string) (out []byte, _ error) {
	stored := make(map[string][]byte)
	err := oldReader.eachEntry(s, func(key, value []byte) error {
		stored[string(key)] = value
		return nil
	})
	if err != nil {
		return nil, err
	}
	n := 0
	err = r.eachEntry(s, func(key, value []byte) error {
		merged, err := m.merge(s.elem, value, stored[string(key)], path+"[]")
		out, n = append(append(out, key...), merged...), n+1
		return err
	})
	return append(appendUvarint(nil, uint64(n)), out...), err
}

// eachEntry calls f with the encoded keys and values of the next map, until f returns an error.
func (r *reader) eachEntry(s *shape, f func(key, value []byte) error) error {
	n, err := r.readMapLen(s)
	for ; n > 0 && err == nil; n-- {
		key, err1 := r.nextValue(s.key, MaxDepth)
		value, err2 := r.nextValue(s.elem, MaxDepth)
		if err = cmp.Or(err1, err2); err == nil {
			err = f(key, value)
		}
	}
	return err
}

func (m *MessageMerger) mergeSlice(s *shape, r, oldReader *reader, path string) (out []byte, _ error) {
	written, err1 := m.readElements(s, r)
	stored, err2 := m.readElements(s, oldReader)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	merged, err := elementList{
		name:         subject(path),
		merge:        func(value, old []byte) ([]byte, error) { return m.merge(s.elem, value, old, path+"[]") },
		unknownField: func(old []byte) string { return m.unknownField(s.elem, old) },
	}.overwrite(written, stored)
	if s.kind == kSlice {
		out = appendUvarint(nil, uint64(len(merged)))
	}
	return append(out, bytes.Join(merged, nil)...), err
}

// readElements reads a slice or an array.
func (m *MessageMerger) readElements(s *shape, r *reader) (elements []element, err error) {
	n := s.len
	if s.kind == kSlice {
		if n, err = r.readCount(s.elem.min); err != nil {
			return nil, err
		}
	}
	values, err := r.nextValues(s.elem, n, MaxDepth)
	for _, value := range values {
		elements = append(elements, m.split(s.elem, value))
	}
	return elements, err
}
