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
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// schema describes the commands of a group. Members compare schemas when they connect. A log on disk stores its schema,
// so that a later version of the program does not misinterpret it.
type schema struct {
	codec       string // name of the codec
	fingerprint id.ID  // fingerprint of the type; may be zero if description is set
	description string // description of the type; empty if the codec has none
	signature   id.ID  // signature of the state machine; zero if unknown
	untyped     bool   // whether payloads in the log lack a type header

	guard        uint8 // format in the guard of a stored schema, or zero; see core.Formats
	latestFormat uint8 // highest format that this program supports; not stored

	program formerReader // nil in a decoded schema
}

// formerReader is the codec of a program, without its type parameter.
type formerReader interface {
	// former returns the codec name and the type with which the program reads stored commands of a type; see [codec.Former].
	former(stored string) (codec, description string)
}

type formerReaderOf[C any] struct{ codec codec.Codec[C] }

func (r *formerReaderOf[C]) former(stored string) (string, string) {
	c := codec.Former(r.codec, stored)
	return c.Name(), describe(c)
}

// schemaOf returns the schema of a program with the codec c. Its description is that of submittingCodec, but its fingerprint is that
// of c, which identifies the encoding.
func schemaOf[C any](c codec.Codec[C], signature id.ID) schema {
	submitting := submittingCodec(c)
	return schema{codec: c.Name(), fingerprint: c.Fingerprint(), description: describe(submitting), signature: signature,
		program: &formerReaderOf[C]{submitting}}
}

// submittingCodec returns the codec with which a member encodes its calls. Under its strict type, a member that cannot decode a
// command fails instead of skipping it. If the strict description is too large to exchange, the plain one still allows changes to structs.
func submittingCodec[C any](c codec.Codec[C]) codec.Codec[C] {
	if strict := codec.Strict(c); describe(strict) != "" {
		return strict
	}
	return c
}

// reading returns s as it applies to stored commands of the given type.
func (s schema) reading(stored string) schema {
	if s.program != nil && stored != "" {
		s.codec, s.description = s.program.former(stored)
	}
	return s
}

// describe returns the type description that members exchange, or "" if it is too large. A type without a description
// cannot be changed.
func describe[C any](c codec.Codec[C]) string {
	if text := codec.Description(c); len(text) < wire.MaxTypesSize/2 {
		return text
	}
	return ""
}

// coverageCache caches the results of covers, which the engine calls repeatedly with the same types. It is safe for
// concurrent use.
type coverageCache struct {
	own   *schema
	mu    sync.Mutex
	known map[[2]string]error // keyed by reader and writer; guarded by mu
}

// maxCachedComparisons limits a coverageCache, because peers can send arbitrary types.
const maxCachedComparisons = 64

func (c *coverageCache) covers(reader, writer string) error {
	if reader == writer {
		return nil
	}
	pair := [2]string{reader, writer}
	c.mu.Lock()
	defer c.mu.Unlock()
	err, ok := c.known[pair]
	if !ok {
		if reader == c.own.description {
			reader = c.own.reading(writer).description
		}
		err = covers(reader, writer)
		if c.known == nil || len(c.known) == maxCachedComparisons {
			c.known = make(map[[2]string]error)
		}
		c.known[pair] = err
	}
	return err
}

// covers returns an error unless type reader can represent every command of type writer.
func covers(reader, writer string) error {
	c, err := codec.Compare(writer, reader)
	if err == nil {
		err = c.Loss()
	}
	if err != nil {
		return &outdatedProgramError{trimCodecError(err)}
	}
	return nil
}

// outdatedProgramError indicates that this program cannot represent the commands of its group. missing describes what
// its type lacks.
type outdatedProgramError struct{ missing string }

func (e *outdatedProgramError) Error() string {
	return "this program is older than the commands of the group: " + e.missing
}

// Is makes the error match [ErrSchemaMismatch].
func (e *outdatedProgramError) Is(target error) bool { return target == ErrSchemaMismatch }

// schemaVersion is the format version of a stored schema. Version 1 has no state machine signature. Before version 3,
// payloads have no type header.
const schemaVersion = 3

// Fields implements [wirefmt.Message].
func (s *schema) Fields(c *wirefmt.Coder) {
	version, description := uint8(schemaVersion), []byte(s.description)
	if s.untyped {
		version = 2
	}
	wirefmt.Byte(c, &version)
	if version < 1 || version > schemaVersion {
		c.FailWith(errors.New("unknown format version"))
	}
	c.Array(s.fingerprint[:])
	if version > 1 {
		c.Array(s.signature[:])
	}
	name := s.guardedCodec()
	c.Text(&name, math.MaxInt)
	s.codec, s.guard = cutGuard(name)
	c.Rest(&description)
	s.untyped, s.description = version < 3, string(description)
}

func (s schema) encode() []byte { return wirefmt.Append(nil, &s) }

func decodeSchema(b []byte) (s schema, err error) {
	if err = wirefmt.Decode(b, &s); errors.Is(err, wirefmt.ErrMalformed) {
		err = errors.New("truncated data")
	}
	return s, err
}

// String returns the codec name and the type description, or a short fingerprint if there is no description.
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

// canRead reports whether this program can read a log with schema other. If payloads have type headers, the log itself
// determines whether the program supports all of its commands.
func (s schema) canRead(other schema) bool {
	switch {
	case !other.untyped:
		own := s.reading(other.description)
		return own.checkCompatible(other.commands()) == nil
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

// checkCompatible returns an error if another member's commands cannot share a log with this program's commands.
func (s *schema) checkCompatible(theirs bond.Commands) error {
	switch {
	case s.codec != theirs.Codec:
		return fmt.Errorf("commands are encoded as %q here and as %q there; all programs need the same WithCodec and codec.Register", s.codec, theirs.Codec)
	case s.fingerprint == theirs.Fingerprint:
		return nil
	case s.description == "" || theirs.Type == "":
		return fmt.Errorf("commands are %v here and of schema %s there", s, theirs.Fingerprint.Short())
	}
	missing := covers(s.description, theirs.Type)
	if outdated, ok := missing.(*outdatedProgramError); ok && covers(theirs.Type, s.description) != nil {
		return errors.New("commands are of different types: " + outdated.missing)
	}
	return nil
}

// trimCodecError returns the message of a codec error without the prefix of its sentinel error.
func trimCodecError(err error) string {
	text := err.Error()
	for _, kind := range []error{codec.ErrIncompatible, codec.ErrLoss} {
		text = strings.TrimPrefix(text, kind.Error()+": ")
	}
	return text
}

// checkStored checks s against the schema stored in a log, and returns the schema to store from then on. stored is
// empty if the log is new, or was written by a release that did not record the schema.
func (s *schema) checkStored(stored []byte) ([]byte, error) {
	if len(stored) == 0 {
		return s.encode(), nil
	}
	storedSchema, err := decodeSchema(stored)
	if err != nil {
		return nil, fmt.Errorf("%w: cannot decode the stored schema: %w", ErrSchemaMismatch, err)
	}
	if err := s.checkGuard(storedSchema); err != nil {
		return nil, err
	}
	// A release that does not know a mark stores it as the active type, and then stops.
	if storedSchema.description == wire.LargeValues || storedSchema.description == wire.Format10 {
		s.guard = storedSchema.guard
		return s.encode(), nil
	}
	if !s.canRead(storedSchema) {
		return nil, fmt.Errorf("%w: the log has %v, but this program has %v; use the type and the codec.Register calls that wrote "+
			"the log, or start a new group by giving the state machine another Signature", ErrSchemaMismatch, storedSchema, s)
	}
	if !storedSchema.untyped {
		return stored, nil // valid until the active type changes; see encodeWithType
	}
	return s.encode(), nil
}

// encodeWithType returns the schema to store while description is the active command type. The store records the active
// type instead of this program's type, so that any program that supports the active type can open the log.
func (s *schema) encodeWithType(description string) []byte {
	stored := s.reading(description)
	if description != s.description {
		stored.description, stored.fingerprint = description, id.ID{}
	}
	return stored.encode()
}
