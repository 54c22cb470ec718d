package collections

import "github.com/mosaik-go/mosaik/codec"

// typePair identifies the Go types of keys and values. Its only implementation is typePairOf[K, V], so two pairs are
// equal if their types are.
type typePair interface {
	keyCoder() (coder, error)
	valueCoder() (coder, error)

	// appendBound appends the ordered encoding of a range bound, which need not be a valid key; see codec.AppendBound.
	// c is the key coder.
	appendBound(dst []byte, c coder, o *codec.Ordering, v any) ([]byte, error)

	// newIndexMap returns an empty index map with capacity for n entries, and an entryBuffer of the same types.
	newIndexMap(n int, hotOnly bool) (indexMap, entryBuffer)
}

type typePairOf[K comparable, V any] struct{}

func (typePairOf[K, V]) keyCoder() (coder, error) { return coderFor(codec.Key[K]()) }

func (typePairOf[K, V]) valueCoder() (coder, error) {
	if _, ok := any((*V)(nil)).(*any); ok {
		return anyCoder{}, nil
	}
	return coderFor(codec.For[V]())
}

func (typePairOf[K, V]) appendBound(dst []byte, c coder, o *codec.Ordering, v any) ([]byte, error) {
	return codec.AppendBound(dst, c.(coderOf[K]).codec, o, v.(*K))
}

func (typePairOf[K, V]) newIndexMap(n int, hotOnly bool) (indexMap, entryBuffer) {
	return &indexMapOf[K, V]{entries: make(map[K]V, n), hotOnly: hotOnly}, new(entryBufferOf[K, V])
}

// coder is a codec without type parameters: it receives values as pointers.
type coder interface {
	// description returns the name and the description of the codec.
	description() (name, text string)

	append(dst []byte, v any) ([]byte, error)
	decode(src []byte, v any) error

	// resolve returns a decoder for values written with another version of the type; see codec.Resolve.
	resolve(description string) (decode func(src []byte, v any) error, err error)

	// newValue returns a pointer to a new zero value.
	newValue() any
}

type coderOf[T any] struct{ codec codec.Codec[T] }

func coderFor[T any](c codec.Codec[T], err error) (coder, error) { return coderOf[T]{c}, err }

func (c coderOf[T]) description() (name, text string) {
	return c.codec.Name(), codec.Description(c.codec)
}

func (c coderOf[T]) append(dst []byte, v any) ([]byte, error) { return c.codec.Append(dst, v.(*T)) }

func (c coderOf[T]) decode(src []byte, v any) error { return c.codec.Decode(src, v.(*T)) }

func (c coderOf[T]) resolve(description string) (func(src []byte, v any) error, error) {
	d, err := codec.Resolve(c.codec, description)
	return func(src []byte, v any) error { return d.Decode(src, v.(*T)) }, err
}

func (coderOf[T]) newValue() any { return new(T) }
