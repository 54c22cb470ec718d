package codec

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// message holds the fields that one version of a protobuf message has.
type message struct {
	name   string
	fields map[protowire.Number]messageField
	// all holds the messages of the same version that belong to one type, by name.
	all map[string]*message
	// isLinked is set if the version is this program's, and not parsed from a description.
	isLinked bool
}

// messageField is a field of a protobuf message.
type messageField struct {
	// name is empty if the field was parsed from a description.
	name string
	// of is the type of a field that holds messages, and nil for other fields. For a map it is the type of the entries.
	of *message
	// count is oneMessage, messageList or messageMap if of is set.
	count byte
	// inOneof is set for an alternative of a oneof. It is not part of a description.
	inOneof bool
}

// These characters say in a description how many messages a field holds.
const (
	oneMessage  = ':'
	messageList = '*'
	messageMap  = '@'
)

// descriptorOf returns the descriptor of a generated message struct.
func descriptorOf(t reflect.Type) protoreflect.MessageDescriptor {
	return reflect.New(t).Interface().(proto.Message).ProtoReflect().Descriptor()
}

// messageOf returns the fields of d. It adds them to all, together with those of the nested messages.
func messageOf(d protoreflect.MessageDescriptor, all map[string]*message) *message {
	name := string(d.FullName())
	if m := all[name]; m != nil {
		return m
	}
	m := &message{name: name, fields: map[protowire.Number]messageField{}, all: all, isLinked: true}
	all[name] = m
	var fields []protoreflect.FieldDescriptor
	for i := range d.Fields().Len() {
		fields = append(fields, d.Fields().Get(i))
	}
	protoregistry.GlobalTypes.RangeExtensionsByMessage(d.FullName(), func(x protoreflect.ExtensionType) bool {
		fields = append(fields, x.TypeDescriptor())
		return true
	})
	for _, d := range fields {
		f := messageField{name: string(d.Name()), count: oneMessage}
		f.inOneof = d.ContainingOneof() != nil && !d.ContainingOneof().IsSynthetic()
		if d.Message() != nil {
			f.of = messageOf(d.Message(), all)
		}
		if name == anyName || d.Kind() == protoreflect.GroupKind {
			all[nestingMark] = &message{name: nestingMark}
		}
		if d.IsMap() {
			f.count = messageMap
		} else if d.IsList() {
			f.count = messageList
		}
		m.fields[d.Number()] = f
	}
	return m
}

// describeMessages lists the field numbers of each message, as in " flow.Bid{1,2*flow.Leg} flow.Leg{1}".
func describeMessages(all map[string]*message) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(all)) {
		var fields []string
		for _, n := range slices.Sorted(maps.Keys(all[name].fields)) {
			text := strconv.Itoa(int(n))
			if f := all[name].fields[n]; f.of != nil {
				text += string(f.count) + f.of.name
			}
			fields = append(fields, text)
		}
		fmt.Fprintf(&b, " %s{%s}", name, strings.Join(fields, ","))
	}
	return b.String()
}

// parseMessages is the inverse of describeMessages.
func parseMessages(text string) (map[string]*message, error) {
	all := map[string]*message{}
	named := func(name string) *message {
		if all[name] == nil {
			all[name] = &message{name: name, fields: map[protowire.Number]messageField{}, all: all}
		}
		return all[name]
	}
	for part := range strings.FieldsSeq(text) {
		name, list, ok := strings.Cut(strings.TrimSuffix(part, "}"), "{")
		if !ok {
			return nil, fmt.Errorf("invalid message %.40q", part)
		}
		m := named(name)
		for number := range strings.FieldsFuncSeq(list, func(c rune) bool { return c == ',' }) {
			var f messageField
			if i := strings.IndexAny(number, string([]byte{oneMessage, messageList, messageMap})); i >= 0 {
				number, f = number[:i], messageField{of: named(number[i+1:]), count: number[i]}
			}
			n, err := strconv.ParseInt(number, 10, 32)
			if err != nil {
				return nil, fmt.Errorf("invalid field number %.20q", number)
			}
			m.fields[protowire.Number(n)] = f
		}
	}
	return all, nil
}

// describeField names a field of m for an error message.
func (m *message) describeField(n protowire.Number) string {
	if name := m.fields[n].name; name != "" {
		return fmt.Sprintf("protobuf field %s.%s", m.name, name)
	}
	return fmt.Sprintf("protobuf field %d of %s", n, m.name)
}

// missing describes a field that written has and m lacks, or returns an empty string if there is none. It skips the pairs in seen.
func (m *message) missing(written *message, seen map[[2]*message]bool) string {
	if seen[[2]*message{m, written}] || len(seen) == maxMatches {
		return ""
	}
	seen[[2]*message{m, written}] = true
	for own, packed := range m.packable(written) {
		if field := own.missing(packed, seen); field != "" {
			return field
		}
	}
	for _, n := range slices.Sorted(maps.Keys(written.fields)) {
		own, ok := m.fields[n]
		if !ok {
			return written.describeField(n)
		}
		if nested := written.fields[n].of; nested != nil && own.of != nil {
			if field := own.of.missing(nested, seen); field != "" {
				return field
			}
		}
	}
	return ""
}

// check returns an ErrLoss if the encoded message sets a field that m lacks. written supplies the name of that field, and may be nil.
func (m *message) check(encoded []byte, written *message, depth int) error {
	if err := m.checkPrefixed(encoded, written, depth); err != nil || !written.checksNesting() {
		return err
	}
	if field := m.unknownField(encoded, protowire.DefaultRecursionLimit); field != "" {
		return fmt.Errorf("%w: %s is set, and the reader has no such field", ErrLoss, field)
	}
	return nil
}

// checkPrefixed is check without delimited and packed messages. It decides which commands of a stored log are skipped, so its results
// must never change.
func (m *message) checkPrefixed(encoded []byte, written *message, depth int) error {
	if depth == 0 {
		return errDepth
	}
	if written == nil {
		written = m
	}
	for len(encoded) > 0 {
		n, wireType, size := protowire.ConsumeField(encoded)
		if size < 0 {
			return protowire.ParseError(size)
		}
		f, ok := m.fields[n]
		if !ok {
			return fmt.Errorf("%w: %s is set, and the reader has no such field", ErrLoss, written.describeField(n))
		}
		if f.of != nil && wireType == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(encoded)
			nested, _ := protowire.ConsumeBytes(encoded[tagSize:])
			if err := f.of.checkPrefixed(nested, written.fields[n].of, depth-1); err != nil {
				return err
			}
		}
		encoded = encoded[size:]
	}
	return nil
}
