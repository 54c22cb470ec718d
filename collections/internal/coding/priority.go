package coding

import (
	"reflect"

	"github.com/mosaik-go/mosaik/codec"
)

// PriorityPairOf is the Pair whose keys are the priorities of a queue. It ignores a codec that is registered for P, because the bytes of
// that codec need not sort as the priorities do.
type PriorityPairOf[P comparable, V any, J ~string] struct{ PairOf[P, V, J] }

func (p PriorityPairOf[P, V, J]) keyCoder() (coder, error) {
	c, err := p.PairOf.keyCoder()
	if _, isGoType := c.(coderOf[P]); err != nil || !isGoType {
		return c, err
	}
	if _, description := c.description(); !isRegistered(description) {
		return c, nil
	}
	plain, err := codec.For[P](codec.Unregistered[P]())
	if err != nil {
		return nil, err
	}
	switch codec.Description(plain) { // codec.Key differs from codec.For in that it rejects NaN and has only one zero
	case "f32":
		plain = convertedCodec[P, float32]{codec.Must(codec.Key[float32]())}
	case "f64":
		plain = convertedCodec[P, float64]{codec.Must(codec.Key[float64]())}
	}
	return coderOf[P]{plain}, nil
}

// convertedCodec encodes a P with the codec of its underlying type U.
type convertedCodec[P, U any] struct{ codec.Codec[U] }

// String returns the description.
func (c convertedCodec[P, U]) String() string { return codec.Description(c.Codec) }

// Append implements codec.Codec.
func (c convertedCodec[P, U]) Append(dst []byte, v *P) ([]byte, error) {
	return c.Codec.Append(dst, c.convert(v))
}

// Decode implements codec.Codec.
func (c convertedCodec[P, U]) Decode(src []byte, v *P) error {
	return c.Codec.Decode(src, c.convert(v))
}

func (convertedCodec[P, U]) convert(v *P) *U {
	return reflect.ValueOf(v).Convert(reflect.TypeFor[*U]()).Interface().(*U)
}
