package codec

import "fmt"

// Comparison tells which values of a writer's type a reader's type can hold. It is safe for concurrent use.
type Comparison struct {
	root *shape // how the reader reads the writer's values; nil if the types are the same
	loss error  // see Loss
}

// Compare compares two types, given their descriptions. It fails with [ErrIncompatible] if [Resolve] would.
//
//	c, err := codec.Compare(mine, theirs)  // I write, they read
//	if c.Loss() == nil { … }               // their type can hold every value of mine
//	if c.Check(encoded) == nil { … }       // their type can hold this value
func Compare(writer, reader string) (*Comparison, error) {
	if writer == reader {
		return &Comparison{}, nil
	}
	root, x, err := relate(writer, reader)
	if err != nil {
		return nil, err
	}
	return &Comparison{root, x.loss}, nil
}

// relate parses both descriptions and returns the shape that reads values of the writer's type as the
// reader's.
func relate(writer, reader string) (*shape, *resolver, error) {
	from, err := parse(writer)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrIncompatible, err)
	}
	to, err := parse(reader)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrIncompatible, err)
	}
	x := &resolver{done: map[match]*shape{}}
	root, err := x.of(match{from, to, false}, "")
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrIncompatible, err)
	}
	return root, x, nil
}

// Loss returns nil if the reader's type can hold every value of the writer's. Otherwise it returns an
// [ErrLoss] that names a part it cannot hold.
func (c *Comparison) Loss() error { return c.loss }

// Check returns nil if the reader's type can hold an encoded value of the writer's: fields that the reader
// does not have are zero, integers are in the reader's range, and the reader has the members of unions.
// Otherwise it returns an [ErrLoss] that names the first part that would be lost, or an [ErrMalformed]. It
// takes constant memory, and less time than Decode.
func (c *Comparison) Check(value []byte) error {
	if c.loss == nil {
		return nil
	}
	r := reader{buf: value}
	_, err := r.skip(c.root, MaxDepth)
	if err = r.finish(err); err != nil {
		return r.explain("value of the writer's type", err)
	}
	return nil
}
