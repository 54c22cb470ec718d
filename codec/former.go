package codec

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
)

// Former returns the codec for stored data of the type with the given description. If the data predates calls of [Register], the
// result encodes those types as they were encoded then, and may have another name than c. Its Append returns an [ErrValue] for a
// value that c would preserve and the former encoding would change.
//
// If the description describes T without the markers of [MarkRawJSON], the result omits them too.
//
// If the data has the binary methods of a type such as google/uuid's where T has Go's uuid.UUID, the result keeps that encoding.
//
// In all other cases Former returns c, also if the types are incompatible.
func Former[T any](c Codec[T], description string) Codec[T] {
	own := programOf(c)
	if own == nil || own.description == description {
		return c
	}
	if cfg := own.cfg; cfg.marksRawJSON {
		cfg.marksRawJSON = false
		plain := Former(Must(typed[T](formatOf(reflect.TypeFor[T](), cfg))), description) // the type has been compiled before
		switch {
		case Respell(Description(plain), description) != description:
		case len(cfg.unregistered) > 0: // c checks each value against the registered codecs
			return formerCodec[T]{plain, c}
		default:
			return plain
		}
	}
	var former Codec[T]
	_, ok := formerProgram(own, description, func(cfg config) *program {
		former, _ = typed[T](formatOf(reflect.TypeFor[T](), cfg))
		return programOf(former)
	})
	if !ok {
		return c
	}
	if len(programOf(former).cfg.unregistered) == 0 { // both encodings of a UUID hold all values
		return former
	}
	return formerCodec[T]{former, c}
}

// formerProgram drops registrations from own until it can read the type with the description, and reports whether that was
// necessary and successful. compile returns nil for a type that has no encoding.
func formerProgram(own *program, description string, compile func(config) *program) (*program, bool) {
	for p := own; p != nil; {
		_, _, err := resolveShapes(description, p.root)
		mismatch, ok := errors.AsType[*codecMismatchError](err)
		if cfg, mayHelp := p.cfg.withBinaryUUIDs(description); err != nil && !ok && mayHelp {
			p = compile(cfg)
			continue
		}
		if !ok {
			return p, err == nil && p != own
		}
		p = compile(p.cfg.without(mismatch.typ))
	}
	return nil, false
}

// codecMismatchError reports that the reader has registered a codec that the writer has not used.
type codecMismatchError struct {
	error
	typ reflect.Type // the registered type
}

// formerCodec is a codec that ignores some registrations of current.
type formerCodec[T any] struct {
	Codec[T]
	current Codec[T]
}

// String returns the description.
func (c formerCodec[T]) String() string { return Description(c.Codec) }

// Resolve implements [Resolver].
func (c formerCodec[T]) Resolve(description string) (Decoder[T], error) {
	return Resolve(c.Codec, description)
}

func (c formerCodec[T]) compiled() *program { return programOf(c.Codec) }

// Append implements [Codec].
func (c formerCodec[T]) Append(dst []byte, v *T) ([]byte, error) {
	out, err := c.Codec.Append(dst, v)
	if err != nil {
		return dst, fmt.Errorf("%w; %s", err, formerAdvice)
	}
	want, err := c.current.Append(nil, v)
	if err != nil {
		return dst, err
	}
	var stored T
	var got []byte
	if err = c.Decode(out[len(dst):], &stored); err == nil {
		got, err = c.current.Append(nil, &stored)
	}
	if err != nil || !bytes.Equal(got, want) {
		return dst, fmt.Errorf("%w: it would be read back as another value; %s", ErrValue, formerAdvice)
	}
	return out, nil
}

const formerAdvice = "the stored data predates a call of codec.Register and keeps its encoding, so copy it to a new collection"
