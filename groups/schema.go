package groups

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// schema is what the commands of a group are: what members compare when they meet, and what a log on disk says of itself,
// so that it is not read as something else by a later version of the program.
type schema struct {
	codec       string // its name
	fingerprint id.ID  // may be zero if there is a description
	description string // that the fingerprint is of; empty if there is none
	machine     id.ID  // signature of the machine that applies them, zero if it is not known
	untyped     bool   // payloads in the log do not name the type of their commands
}

func schemaOf[C any](c codec.Codec[C], machine id.ID) schema {
	return schema{codec: c.Name(), fingerprint: c.Fingerprint(), description: describe(c), machine: machine}
}

// describe returns the description of commands that members tell each other. Types with a longer one cannot change.
func describe[C any](c codec.Codec[C]) string {
	if text := codec.Description(c); len(text) < wire.TypeMost/2 {
		return text
	}
	return ""
}

// comparer remembers what covers has said, since an engine asks the same again and again. It is safe for concurrent use.
type comparer struct {
	mu    sync.Mutex
	known map[[2]string]error // by reader and writer
}

// comparisonsMost bounds what a comparer remembers: peers may have any types.
const comparisonsMost = 64

func (c *comparer) covers(reader, writer string) error {
	if reader == writer {
		return nil
	}
	pair := [2]string{reader, writer}
	c.mu.Lock()
	defer c.mu.Unlock()
	err, ok := c.known[pair]
	if !ok {
		err = covers(reader, writer)
		if c.known == nil || len(c.known) == comparisonsMost {
			c.known = make(map[[2]string]error)
		}
		c.known[pair] = err
	}
	return err
}

// covers says why not all commands of one type have a place in another one.
func covers(reader, writer string) error {
	c, err := codec.Compare(writer, reader)
	if err == nil {
		err = c.Loss()
	}
	if err != nil {
		return &olderProgram{plain(err)}
	}
	return nil
}

// olderProgram says what a program does not know of the commands of its group.
type olderProgram struct{ lacks string }

func (e *olderProgram) Error() string {
	return "this program is older than the commands of the group: " + e.lacks
}

// Is makes it an [ErrSchemaMismatch].
func (e *olderProgram) Is(target error) bool { return target == ErrSchemaMismatch }

// schemaVersion is of the form in which a log has a schema. Version 1 has no signature of the machine. Before version 3
// payloads did not name types.
const schemaVersion = 3

// Fields implements [wirefmt.Message].
func (s *schema) Fields(c *wirefmt.Cursor) {
	version, description := uint8(schemaVersion), []byte(s.description)
	if s.untyped {
		version = 2
	}
	if wirefmt.Byte(c, &version); version < 1 || version > schemaVersion {
		c.FailWith(errors.New("it is in a form that this version does not know"))
	}
	c.Array(s.fingerprint[:])
	if version > 1 {
		c.Array(s.machine[:])
	}
	c.Text(&s.codec, math.MaxInt)
	c.Rest(&description)
	s.untyped, s.description = version < 3, string(description)
}

func (s schema) encode() []byte { return wirefmt.Append(nil, &s) }

func decodeSchema(b []byte) (s schema, err error) {
	if err = wirefmt.Decode(b, &s); errors.Is(err, wirefmt.ErrMalformed) {
		err = errors.New("it is cut off")
	}
	return s, err
}

// String returns what fmt.Print shows of the codec, or the beginning of the fingerprint where that is all there is.
func (s schema) String() string {
	switch {
	case s.description != "":
		return s.codec + " " + s.description
	case s.fingerprint.IsZero():
		return s.codec
	default:
		return s.codec + " with schema " + s.fingerprint.Short()
	}
}

// reads reports whether the log of a program with the other schema can be read. Where payloads name types, the log
// itself says whether this program knows all that it needs.
func (s schema) reads(other schema) bool {
	switch {
	case !other.untyped:
		return s.fit(other.commands()) == nil
	case s.codec != other.codec:
		return false
	case s.fingerprint == other.fingerprint:
		return true
	default:
		return s.description != "" && other.description != "" && codec.Extends(s.description, other.description)
	}
}

func (s schema) commands() bond.Commands {
	return bond.Commands{Codec: s.codec, Fingerprint: s.fingerprint, Type: s.description}
}

// fit says why the commands of another member cannot be in one log with this program's.
func (s schema) fit(theirs bond.Commands) error {
	switch {
	case s.codec != theirs.Codec:
		return fmt.Errorf("commands are encoded as %q here and as %q there", s.codec, theirs.Codec)
	case s.fingerprint == theirs.Fingerprint:
		return nil
	case s.description == "" || theirs.Type == "":
		return fmt.Errorf("commands are %v here and of schema %s there", s, theirs.Fingerprint.Short())
	case covers(s.description, theirs.Type) == nil, covers(theirs.Type, s.description) == nil:
		return nil
	default:
		return errors.New("commands are of different types: " + difference(theirs.Type, s.description))
	}
}

// difference names what keeps one type from being read as another one.
func difference(writer, reader string) string {
	c, err := codec.Compare(writer, reader)
	if err == nil {
		err = c.Loss()
	}
	return plain(err)
}

// plain returns what an error of package codec says of a type, without what kind of error it is.
func plain(err error) string {
	text := err.Error()
	for _, kind := range []error{codec.ErrIncompatible, codec.ErrLoss} {
		text = strings.TrimPrefix(text, kind.Error()+": ")
	}
	return text
}

// check compares with what a log says, and returns what it is to say from now on. A log that says nothing is one with
// nothing in it, or of a version that did not write it down.
func (s schema) check(stored []byte) ([]byte, error) {
	if len(stored) == 0 {
		return s.encode(), nil
	}
	was, err := decodeSchema(stored)
	if err != nil {
		return nil, fmt.Errorf("%w: what the store says of its commands cannot be read: %w", ErrSchemaMismatch, err)
	}
	if !s.reads(was) {
		return nil, fmt.Errorf("%w: they are %v, and this program's are %v; give the machine another Signature", ErrSchemaMismatch, was, s)
	}
	if !was.untyped {
		return stored, nil // until the group takes commands of another type, see inForce
	}
	return s.encode(), nil
}

// inForce returns what a log is to say while the group takes commands of a type, whatever program has opened the log:
// another one may replace it that knows this type.
func (s schema) inForce(description string) []byte {
	if description != s.description {
		s.description, s.fingerprint = description, id.ID{}
	}
	return s.encode()
}
