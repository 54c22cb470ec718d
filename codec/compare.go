package codec

import "fmt"

// Comparison reports which values of a writer's type a reader's type can represent. It is safe for concurrent use.
type Comparison struct {
	// root reads the writer's values as the reader's type. It is nil if every value fits.
	root *shape
	// loss is the result of Loss.
	loss error
	// unread is the result of Unread. It is nil if the types are equal, and a pointer so that a Comparison is comparable.
	unread *[]string
}

// Compare compares two types, given their descriptions. It fails with [ErrIncompatible] if [Resolve] would.
//
//	c, err := codec.Compare(writer, reader)
//	if c.Loss() == nil { … }         // the reader's type can represent every value
//	if c.Check(encoded) == nil { … } // the reader's type can represent this value
func Compare(writer, reader string) (*Comparison, error) {
	if writer == reader {
		return &Comparison{}, nil
	}
	root, x, err := resolveDescriptions(writer, reader)
	if err != nil {
		return nil, err
	}
	return x.comparison(root), nil
}

// CompareCodec is like [Compare] for the values that c encodes. Its Check also recognizes the zero value of a type with
// binary methods, which a description does not specify.
func CompareCodec[T any](c Codec[T], reader string) (*Comparison, error) {
	own := programOf(c)
	if own == nil || own.description == reader {
		return Compare(Description(c), reader)
	}
	root, x, err := resolveShape(own.root, reader)
	if err != nil {
		return nil, err
	}
	return x.comparison(root), nil
}

func (r *resolver) comparison(root *shape) *Comparison {
	if r.loss == nil && !r.mayLose {
		root = nil
	}
	return &Comparison{root, r.loss, new(r.unread)}
}

// resolveDescriptions parses both descriptions and returns the shape that reads values of the writer's type as the
// reader's type.
func resolveDescriptions(writer, reader string) (*shape, *resolver, error) {
	from, err := parse(writer)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrIncompatible, err)
	}
	return resolveShape(from, reader)
}

// resolveShape is resolveDescriptions for a writer's type that is already parsed or compiled.
func resolveShape(from *shape, reader string) (*shape, *resolver, error) {
	to, err := parse(reader)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrIncompatible, err)
	}
	return resolvePair(from, to)
}

// Loss returns nil if the reader's type can represent every value of the writer's type. Otherwise it returns an
// [ErrLoss] that names an affected field.
func (c *Comparison) Loss() error { return c.loss }

// NeedsCheck reports whether Check can fail. That is the case if there is a Loss, or if only the reader describes its protobuf fields.
func (c *Comparison) NeedsCheck() bool { return c.root != nil }

// Unread returns the paths of the fields that the writer's type has and the reader's type lacks, such as Items[].Price. A
// struct type that occurs in several places contributes only the first, and the markers of [MarkRawJSON] are omitted. The
// caller must not modify the result.
func (c *Comparison) Unread() []string {
	if c.unread == nil {
		return nil
	}
	return *c.unread
}

// Check returns nil if the reader's type can represent value, which is an encoded value of the writer's type. This
// requires that all fields that the reader lacks are zero, that all integers are in the reader's range, and that the
// reader has all union members that occur. Otherwise Check returns an [ErrLoss] that names the first field that would
// be lost, or an [ErrMalformed].
//
// Check uses constant memory and is faster than Decode.
func (c *Comparison) Check(value []byte) error { return c.check(reader{buf: value}) }

// CheckData is like Check, but accepts a nil pointer that the reader's type reads as zero.
func (c *Comparison) CheckData(value []byte) error {
	return c.check(reader{buf: value, allowNil: true})
}

func (c *Comparison) check(r reader) error {
	if !c.NeedsCheck() {
		return nil
	}
	_, err := r.skip(c.root, MaxDepth)
	if err = r.finish(err); err != nil {
		return r.wrapError("value of the writer's type", err)
	}
	return nil
}
