package codec

import (
	"fmt"
	"reflect"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// A description says nothing about the contents of a type that encodes itself, although versions of its code may differ. A strict
// description adds what replicas need to apply such values identically. It is the plain description, followed by
//
//	" !"          the writer has checked that each binary(…) and proto(…) part can be decoded
//	"="           if the value is a single part without a length prefix
//	" name{…}"    the fields of each protobuf message; see describeMessages
const strictMark = wirefmt.StrictMark

// Strict returns a codec for values that several programs must all understand, such as the commands of a group. It returns c if c is
// not from [For] or [Proto], or if T contains no protobuf message and no type with its own codec or binary methods. The encoding is
// the same as that of c, but:
//
//   - Append rejects a value that the type's own code cannot decode, and a protobuf message with unknown fields.
//   - The description says so, and lists the fields of the messages. [Compare] reports a loss if the reader's description lacks
//     any of this, and [Comparison.Check] finds the protobuf fields that a strict reader lacks.
//   - A decoder that [Resolve] returns for the description reports an [ErrLoss] if a type's own code rejects a value.
func Strict[T any](c Codec[T]) Codec[T] {
	p := programOf(c)
	if p == nil || p.cfg.strict || !hasOpaqueParts(p.root) {
		return c
	}
	cfg := p.cfg
	cfg.strict = true
	return Must(typed[T](formatOf(reflect.TypeFor[T](), cfg))) // the type has been compiled before
}

// isOpaque reports whether versions of the code that encodes s may accept different values. The standard library's do not.
func (s *shape) isOpaque() bool {
	return s.kind == kProto || s.kind == kBinary && newStandardValue(s) == nil
}

func hasOpaqueParts(root *shape) bool {
	for _, s := range reachable(root, nil, map[*shape]bool{}) {
		if s.isOpaque() {
			return true
		}
	}
	return false
}

// makeStrict marks the shapes of a Go type as strict, and returns the addition to its description. bare is true if the root has no
// length prefix.
func makeStrict(root *shape, bare bool) string {
	messages := map[string]*message{}
	for _, s := range reachable(root, nil, map[*shape]bool{}) {
		s.strict = s.isOpaque()
		if s.kind == kProto {
			s.message = messageOf(descriptorOf(s.typ), messages)
		}
	}
	text := strictMark
	root.bare = bare
	if bare {
		text += "="
	}
	return text + describeMessages(messages)
}

// parseStrict applies the text after strictMark to parsed shapes.
func parseStrict(root *shape, text string) error {
	text, root.bare = strings.CutPrefix(text, "=")
	messages, err := parseMessages(text)
	for _, s := range reachable(root, nil, map[*shape]bool{}) {
		s.strict = s.isOpaque()
		if s.kind == kProto {
			s.message = messages[s.name]
		}
	}
	return err
}

// checkStrict returns an error unless every program that has the strict shape s understands the encoded value.
func (s *shape) checkStrict(encoded []byte) error {
	if s.kind == kBinary {
		if _, err := s.opaque.decodeNew(encoded); err != nil {
			return fmt.Errorf("%v cannot decode its own output; if the field can be unset, make it a pointer: %w", s.typ, err)
		}
		return nil
	}
	if err := unmarshalProto.Unmarshal(encoded, reflect.New(s.typ).Interface().(proto.Message)); err != nil {
		return err
	}
	if err := s.message.check(encoded, s.message, MaxDepth); err != nil {
		return fmt.Errorf("%s; upgrade this program, or decode the message with DiscardUnknown", strings.TrimPrefix(err.Error(), ErrLoss.Error()+": "))
	}
	return nil
}

// decodeError returns the error for a value that the code of an opaque shape has rejected.
func (s *shape) decodeError(err error) error {
	if err == nil || !s.strict {
		return err
	}
	return fmt.Errorf("%w: %v rejects a value that its writer could decode: %w", ErrLoss, s.typ, err)
}

// strictLeaf returns the shape that reads an opaque part if the writer or the reader is strict.
func (r *resolver) strictLeaf(m match, path string) *shape {
	from, to := m.from, m.to
	s := &shape{kind: to.kind, typ: to.typ, name: to.name, min: from.min, opaque: to.opaque,
		strict: from.strict, bare: from.bare || to.bare, written: from.message}
	r.done[m] = s
	switch {
	case !to.strict:
		r.recordLoss(path, "is a %s, which the reader's release of mosaik does not check", to.name)
	case to.message == nil:
	case from.message == nil:
		s.message, r.mayLose = to.message, true
	default:
		if missing := to.message.missing(from.message, map[[2]*message]bool{}); missing != "" {
			s.message = to.message
			r.recordLoss(path, "has the %s, which is written and not read", missing)
		}
	}
	return s
}
