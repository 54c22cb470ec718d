package codec

import (
	"iter"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file finds, moves and merges the unknown fields in the wire format of one protobuf message.

// maxMessageDepth limits the nesting in the wire format, where the entry of a map is a message too.
const maxMessageDepth = 2 * MaxDepth

// wireField is one occurrence of a field in an encoded message.
type wireField struct {
	messageField
	number   protowire.Number
	wireType protowire.Type
	known    bool
	// raw is the whole field. payload is the part that holds a nested message, if of is set.
	raw, payload []byte
}

// wireFields returns the fields of an encoded message. It stops at a malformed field.
func (m *message) wireFields(encoded []byte) iter.Seq[wireField] {
	return func(yield func(wireField) bool) {
		packed := m.packedType(encoded)
		for len(encoded) > 0 {
			n, wireType, size := protowire.ConsumeField(encoded)
			if size < 0 {
				return
			}
			f := wireField{number: n, wireType: wireType, raw: encoded[:size]}
			f.messageField, f.known = m.fields[n]
			switch _, _, tagSize := protowire.ConsumeTag(encoded); wireType {
			case protowire.BytesType:
				f.payload, _ = protowire.ConsumeBytes(encoded[tagSize:])
				if packed != nil && n == anyValue {
					f.of = packed
				}
			case protowire.StartGroupType:
				f.payload, _ = protowire.ConsumeGroup(n, encoded[tagSize:])
			default:
				f.of = nil
			}
			encoded = encoded[size:]
			if !yield(f) {
				return
			}
		}
	}
}

// appendWith appends the field with another nested message.
func (f *wireField) appendWith(dst, payload []byte) []byte {
	dst = protowire.AppendTag(dst, f.number, f.wireType)
	if f.wireType == protowire.StartGroupType {
		return protowire.AppendGroup(dst, f.number, payload)
	}
	return protowire.AppendBytes(dst, payload)
}

// unknownField describes the first field of an encoded message that m lacks, or returns an empty string.
func (m *message) unknownField(encoded []byte, depth int) string {
	for f := range m.wireFields(encoded) {
		if !f.known {
			return m.describeField(f.number)
		}
		if f.of == nil || depth == 0 {
			continue
		}
		if field := f.of.unknownField(f.payload, depth-1); field != "" {
			return field
		}
	}
	return ""
}

// preferKnown implements [MessageMerger.PreferKnown].
func (m *message) preferKnown(encoded []byte, depth int) {
	var setsOneof, hasUnknown bool
	for f := range m.wireFields(encoded) {
		setsOneof, hasUnknown = setsOneof || f.inOneof, hasUnknown || !f.known
		if f.of != nil && depth > 0 {
			f.of.preferKnown(f.payload, depth-1)
		}
	}
	if !setsOneof || !hasUnknown {
		return
	}
	var others, alternatives []byte
	for f := range m.wireFields(encoded) {
		if f.inOneof {
			alternatives = append(alternatives, f.raw...)
		} else {
			others = append(others, f.raw...)
		}
	}
	copy(encoded, append(others, alternatives...))
}

// strip returns a canonical message without its unknown fields, which it appends to *unknown.
func (m *message) strip(encoded []byte, unknown *[]byte, depth int) (known []byte) {
	for f := range m.wireFields(encoded) {
		switch {
		case !f.known:
			*unknown = append(*unknown, f.raw...)
		case f.of != nil && depth > 0:
			// An Any omits an empty value, so it must not make a difference whether that value has had unknown fields.
			if nested := f.of.strip(f.payload, unknown, depth-1); len(nested) > 0 || m.name != anyName {
				known = f.appendWith(known, nested)
			}
		default:
			known = append(known, f.raw...)
		}
	}
	return known
}

// merge implements [MessageMerger.Merge] for canonical messages. The result is canonical too.
func (m *message) merge(value, old []byte) (out []byte, _ error) {
	if m.unknownField(old, maxMessageDepth) == "" {
		return value, nil
	}
	if packed := m.packedType(old); packed != nil {
		if m.packedType(value) != packed { // as for another member of a union
			return value, nil
		}
		value = withAnyValue(value)
	}
	written, stored := m.nestedMessages(value), m.nestedMessages(old)
	var carried []byte
	isCarried := make(map[protowire.Number]bool)
	for f := range m.wireFields(value) {
		switch {
		case !f.known:
			carried, isCarried[f.number] = append(carried, f.raw...), true
		case f.of == nil:
			out = append(out, f.raw...)
		default:
			merged, err := m.mergeNested(&f, written[f.number], stored[f.number])
			if err != nil {
				return nil, err
			}
			for _, payload := range merged {
				out = f.appendWith(out, payload)
			}
			delete(written, f.number) // the first occurrence stands for all
		}
	}
	for f := range m.wireFields(old) {
		if !f.known && !isCarried[f.number] {
			out = append(out, f.raw...)
		}
	}
	return append(out, carried...), nil
}

// nestedMessages returns the messages in each field of an encoded message.
func (m *message) nestedMessages(encoded []byte) map[protowire.Number][][]byte {
	nested := make(map[protowire.Number][][]byte)
	for f := range m.wireFields(encoded) {
		if f.of != nil {
			nested[f.number] = append(nested[f.number], f.payload)
		}
	}
	return nested
}

// mergeNested merges the messages that the field f of m holds.
func (m *message) mergeNested(f *wireField, written, stored [][]byte) (_ [][]byte, err error) {
	if len(written) == 0 || len(stored) == 0 {
		return written, nil
	}
	if f.count == messageList {
		return elementList{
			name:         m.describeField(f.number),
			merge:        f.of.merge,
			unknownField: func(old []byte) string { return f.of.unknownField(old, maxMessageDepth) },
		}.overwrite(f.of.elements(written), f.of.elements(stored))
	}
	keyOf := func(encoded []byte) string {
		if f.count == oneMessage {
			return ""
		}
		_, _, size := protowire.ConsumeField(encoded) // a canonical entry starts with its key
		return string(encoded[:max(size, 0)])
	}
	byKey := make(map[string][]byte)
	for _, old := range stored {
		byKey[keyOf(old)] = old
	}
	merged := slices.Clone(written)
	for i := 0; i < len(merged) && err == nil; i++ {
		merged[i], err = f.of.merge(written[i], byKey[keyOf(written[i])])
	}
	return merged, err
}

func (m *message) elements(all [][]byte) (elements []element) {
	for _, encoded := range all {
		var unknown []byte
		known := m.strip(encoded, &unknown, maxMessageDepth)
		elements = append(elements, element{encoded, string(known), string(unknown)})
	}
	return elements
}
