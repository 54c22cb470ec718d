package replica

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// maxTypes is the maximum number of versions of the value type in one collection.
const maxTypes = 256

// Schema holds the types of a collection's rows. The first writer sets the key and priority types. Later writers can
// add compatible versions of the value type.
type Schema struct {
	Key      string   // TypeString of the keys; empty for lists
	Priority string   // TypeString of the priorities; empty except for queues
	Types    []string // versions of the value type; Value.Type is a 1-based index
	Capacity uint64   // capacity of a queue or a list; zero means unlimited

	// Rejected holds the types of the latest rejected declaration.
	Rejected RowType
	// RejectedAt is the group's time of that declaration, in Unix nanoseconds. Zero means that no declaration was
	// rejected.
	RejectedAt int64

	// digests holds the RowType digest for each element of Types.
	digests []uint64
	// versions is the result of Versions.
	versions *Versions
}

// RowType holds the key, priority and value types of one program, each as a TypeString.
type RowType struct{ Key, Priority, Value string }

// Digest returns the number that identifies the types in commands. It is never zero.
func (t RowType) Digest() uint64 {
	sum := blake3.Sum256([]byte(t.Key + "\x00" + t.Priority + "\x00" + t.Value))
	return binary.BigEndian.Uint64(sum[:8]) | 1
}

// Declared reports whether a writer has declared the types.
func (s *Schema) Declared() bool { return len(s.Types) > 0 }

// declare adds the types of a program if they are compatible.
func (s *Schema) declare(op *operation, now int64) Problem {
	t := op.rowType()
	if !s.Declared() {
		s.Key = t.Key
		s.Priority = t.Priority
		s.Capacity = cmp.Or(s.Capacity, op.capacity())
	}
	if s.CheckTypes(t) != nil {
		s.Rejected, s.RejectedAt = t, max(now, 1)
		return TypeMismatch
	}
	switch {
	case s.Knows(t.Digest()):
	case len(s.Types) == maxTypes:
		return TooManyTypes
	default:
		s.add(t.Value)
	}
	return None
}

// fields reads or writes the schema in a snapshot.
func (s *Schema) fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &s.Capacity)
	timeField(c, &s.RejectedAt)
	for _, t := range []*string{&s.Key, &s.Priority, &s.Rejected.Key, &s.Rejected.Priority, &s.Rejected.Value} {
		c.Text(t, maxTextSize)
	}
	types := s.Types
	wirefmt.List(c, &types, maxTypes, 1, func(t *string, c *wirefmt.Coder) { c.Text(t, maxTextSize) })
	if c.Writes() {
		return
	}
	for _, t := range types {
		s.add(t)
	}
}

func (s *Schema) add(value string) {
	s.Types, s.digests = append(s.Types, value), append(s.digests, RowType{s.Key, s.Priority, value}.Digest())
	if len(s.ValueTypes()) > 1 {
		s.versions = &Versions{schema: Schema{Key: s.Key, Priority: s.Priority, Types: s.Types, digests: s.digests}}
	}
}

// CheckTypes returns an error that names both types if t is incompatible with the schema. Every program must be able to
// read what the other programs write.
func (s *Schema) CheckTypes(t RowType) error {
	if !s.Declared() || s.Knows(t.Digest()) {
		return nil
	}
	if s.Key != t.Key {
		return fmt.Errorf("keys are %s, not %s", s.Key, t.Key)
	}
	if s.Priority != t.Priority {
		return fmt.Errorf("priorities are %s, not %s", s.Priority, t.Priority)
	}
	other, own := SplitType(t.Value)
	for _, typ := range s.ValueTypes() {
		format, otherSchema := SplitType(typ)
		_, err := codec.Compare(otherSchema, own)
		if err == nil {
			_, err = codec.Compare(own, otherSchema)
		}
		// Compare ignores the names of type arguments, but a declaration must have the same result in all releases.
		if err == nil && codec.Respell(own, otherSchema) != own {
			err = errors.New("their type arguments have other names; open the collection again to use the stored names")
		}
		if format != other {
			err = errors.New("they are encoded in another way")
		}
		if err != nil {
			return fmt.Errorf("values are %s, not %s: %w", typ, t.Value, err)
		}
	}
	return nil
}

// Respell returns t with the names that the schema gives to type arguments; see [codec.Respell].
func (s *Schema) Respell(t RowType) RowType {
	t.Key, t.Priority = respell(t.Key, s.Key), respell(t.Priority, s.Priority)
	for _, stored := range s.Types {
		t.Value = respell(t.Value, stored)
	}
	return t
}

// respell is [codec.Respell] for type strings.
func respell(typ, stored string) string {
	if typ == "" {
		return ""
	}
	format, description := SplitType(typ)
	_, storedDescription := SplitType(stored)
	return TypeString(format, codec.Respell(description, storedDescription))
}

// find returns the 1-based index of the types with a digest, or zero if they are not declared.
func (s *Schema) find(digest uint64) uint16 {
	for i, d := range s.digests {
		if d == digest {
			return uint16(i + 1)
		}
	}
	return 0
}

// TypeString returns the string that identifies a type: the codec's name and the type's description.
func TypeString(codec, description string) string { return codec + " " + description }

// SplitType returns the parts of a TypeString.
func SplitType(text string) (codec, description string) {
	codec, description, _ = strings.Cut(text, " ")
	return codec, description
}

// Type returns the TypeString of a stored value, or an empty string if there is no value.
func (s *Schema) Type(typ uint16) string {
	if typ == 0 || int(typ) > len(s.Types) {
		return ""
	}
	return s.Types[typ-1]
}

// equal compares a stored value with the value that a writer expects.
func (s *Schema) equal(stored, expected Value) bool {
	if stored.Type == expected.Type || expected.Type == 0 {
		return stored.Data == expected.Data
	}
	text, err := ConvertValue(s.Type(stored.Type), stored.Data, s.Type(expected.Type))
	return err == nil && text == expected.Data
}

// canDecode reports whether the type typ can hold a stored value. If it cannot, canDecode sets the result's Problem to
// [Undecodable].
func (s *Schema) canDecode(stored Value, typ uint16, res *Result) bool {
	err := s.decodeError(stored, typ)
	if err != nil {
		res.Problem = Undecodable
	}
	return err == nil
}

// decodeError returns an error if the type typ cannot hold a stored value.
func (s *Schema) decodeError(stored Value, typ uint16) error {
	if stored.Type == typ || stored.Type == 0 || typ == 0 {
		return nil
	}
	_, err := ConvertValue(s.Type(stored.Type), stored.Data, s.Type(typ))
	return err
}

// ConvertValue converts a stored value from the type typ to the writer's type, which yields the encoding that a Check
// must contain. If the writer's type has a new field whose zero value only the writer can encode, ConvertValue returns
// the stored encoding.
func ConvertValue(typ, stored, writerType string) (string, error) {
	c := conversionOf(typ, writerType)
	if c.err != nil {
		return "", c.err
	}
	as, err := c.convert.Append(nil, []byte(stored))
	if errors.Is(err, codec.ErrValue) {
		return stored, nil
	}
	return string(as), err
}

// Knows reports whether the types with a digest are declared.
func (s *Schema) Knows(digest uint64) bool { return s.find(digest) != 0 }
