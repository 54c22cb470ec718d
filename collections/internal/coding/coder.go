package coding

import "github.com/mosaik-go/mosaik/codec"

// Pair identifies the Go types of keys and values. Its only implementation is PairOf, so two pairs are
// equal if their types are.
type Pair interface {
	keyCoder() (coder, error)
	valueCoder() (coder, error)

	// appendBound appends the ordered encoding of a range bound, which need not be a valid key; see codec.AppendBound.
	// c is the key coder.
	appendBound(dst []byte, c coder, o *codec.Ordering, v any) ([]byte, error)

	// NewIndexMap returns an empty index map with capacity for n entries, and an EntryBuffer of the same types. If encoded is
	// set, the map holds encoded values.
	NewIndexMap(n int, hotOnly, encoded bool) (IndexMap, EntryBuffer)
}

// PairOf is the Pair for K and V. J is the type that stands for a key or a value in JSON form.
type PairOf[K comparable, V any, J ~string] struct{}

func (PairOf[K, V, J]) keyCoder() (coder, error) {
	if _, ok := any((*K)(nil)).(*J); ok {
		return jsonCoderOf[J]{}, nil
	}
	return coderFor(codec.Key[K]())
}

func (PairOf[K, V, J]) valueCoder() (coder, error) {
	switch any((*V)(nil)).(type) {
	case *any:
		return AnyCoder{}, nil
	case *J:
		return jsonCoderOf[J]{}, nil
	default:
		return coderFor(codec.For[V](codec.MarkRawJSON()))
	}
}

func (PairOf[K, V, J]) appendBound(dst []byte, c coder, o *codec.Ordering, v any) ([]byte, error) {
	return codec.AppendBound(dst, c.(coderOf[K]).codec, o, v.(*K))
}

func (PairOf[K, V, J]) NewIndexMap(n int, hotOnly, encoded bool) (IndexMap, EntryBuffer) {
	x := &IndexMapOf[K, V]{hotOnly: hotOnly}
	if encoded {
		x.encoded = make(map[K]EncodedValue, n)
	} else {
		x.Entries = make(map[K]V, n)
	}
	return x, new(EntryBufferOf[K, V])
}

// coder is a codec without type parameters: it receives values as pointers.
type coder interface {
	// description returns the name and the description of the codec.
	description() (name, text string)

	Append(dst []byte, v any) ([]byte, error)
	decode(src []byte, v any) error

	// resolve returns a decoder for values written with another version of the type; see codec.Resolve.
	resolve(description string) (decode func(src []byte, v any) error, err error)

	// former returns the coder for data that is stored with a description; see codec.Former.
	former(description string) coder

	// NewValue returns a pointer to a new zero value.
	NewValue() any
}

type coderOf[T any] struct{ codec codec.Codec[T] }

func coderFor[T any](c codec.Codec[T], err error) (coder, error) { return coderOf[T]{c}, err }

func (c coderOf[T]) description() (name, text string) {
	return c.codec.Name(), codec.Description(c.codec)
}

func (c coderOf[T]) Append(dst []byte, v any) ([]byte, error) { return c.codec.Append(dst, v.(*T)) }

func (c coderOf[T]) decode(src []byte, v any) error { return c.codec.Decode(src, v.(*T)) }

func (c coderOf[T]) resolve(description string) (func(src []byte, v any) error, error) {
	d, err := codec.Resolve(c.codec, description)
	return func(src []byte, v any) error { return d.Decode(src, v.(*T)) }, err
}

func (c coderOf[T]) former(description string) coder {
	return coderOf[T]{codec.Former(c.codec, description)}
}

func (coderOf[T]) NewValue() any { return new(T) }
