package codec

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// A google.protobuf.Any can pack a message of any type, so a description cannot list the fields that it may have. If the description has
// the packed type for another reason, the writer compares its fields. Otherwise only a reader can detect that it lacks one.

const anyName = "google.protobuf.Any"

// The fields of an Any.
const anyTypeURL, anyValue protowire.Number = 1, 2

// nestingMark is an entry among the messages of a strict description whose type contains an Any or a message with the delimited
// encoding. It means that the writer knows all fields that are set in these. Stored commands without the mark may have fields that
// all members have ignored, and must still be applied.
const nestingMark = "nested-checked"

// checksNesting reports whether m is the version of a writer that has the nestingMark. m may be nil.
func (m *message) checksNesting() bool { return m != nil && m.all[nestingMark] != nil }

// linkedMessages caches the results of linkedMessage.
var linkedMessages sync.Map // protoreflect.MessageDescriptor -> *message

// linkedMessage returns this program's version of a message.
func linkedMessage(d protoreflect.MessageDescriptor) *message {
	m, ok := linkedMessages.Load(d)
	if !ok {
		m, _ = linkedMessages.LoadOrStore(d, messageOf(d, map[string]*message{}))
	}
	return m.(*message)
}

// packedType returns the type of the message that an encoded Any holds. It returns nil if m is not an Any, or if its version does not
// have that type.
func (m *message) packedType(encoded []byte) *message {
	if m.name != anyName {
		return nil
	}
	url, _ := lastBytesField(encoded, anyTypeURL)
	name := string(url)
	name = name[strings.LastIndexByte(name, '/')+1:]
	if described := m.all[name]; described != nil || !m.isLinked {
		return described
	}
	t, err := protoregistry.GlobalTypes.FindMessageByName(protoreflect.FullName(name))
	if err != nil {
		return nil
	}
	return linkedMessage(t.Descriptor())
}

// lastBytesField returns the value that a decoder would keep for a field with bytes or a string.
func lastBytesField(encoded []byte, number protowire.Number) (value []byte, found bool) {
	for f := range new(message).wireFields(encoded) {
		if f.number == number && f.wireType == protowire.BytesType {
			value, found = f.payload, true
		}
	}
	return value, found
}

// withAnyValue returns an encoded Any that has its field value. An encoder omits that field if the packed message is empty.
func withAnyValue(encoded []byte) []byte {
	if _, found := lastBytesField(encoded, anyValue); found {
		return encoded
	}
	return protowire.AppendBytes(protowire.AppendTag(slices.Clip(encoded), anyValue, protowire.BytesType), nil)
}

// packable yields the two versions of each described message if m is an Any whose packed messages the writer checks.
func (m *message) packable(written *message) iter.Seq2[*message, *message] {
	return func(yield func(own, written *message) bool) {
		if m.name != anyName || !written.checksNesting() {
			return
		}
		for _, name := range slices.Sorted(maps.Keys(written.all)) {
			if own := m.all[name]; own != nil && !yield(own, written.all[name]) {
				return
			}
		}
	}
}

// checkKnown returns an error if an encoded message has a field that its writer knows and this program lacks, so that this program
// would act on it differently. It returns nil unless a resolver has built s for a writer with the nestingMark.
func (s *shape) checkKnown(encoded []byte) error {
	if !s.written.checksNesting() {
		return nil
	}
	if field := linkedMessage(descriptorOf(s.typ)).unknownField(encoded, protowire.DefaultRecursionLimit); field != "" {
		return fmt.Errorf("%s is set, and this program has no such field; upgrade it", field)
	}
	return nil
}
