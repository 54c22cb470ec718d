package groups_test

import (
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups"
)

// boxed presents a codec for T as a codec for any, with the same description and encoding. Tests of many command types
// thus share one instantiation of Group.
type boxed[T any] struct {
	codec.Codec[T]
	decoder codec.Decoder[T]
}

// commandsOf makes a state machine whose command type is any use the default codec for T.
func commandsOf[T any]() groups.Option { return withBoxed(codec.For[T]()) }

func withBoxed[T any](c codec.Codec[T], err error) groups.Option {
	return groups.WithCodec[any](&boxed[T]{codec.Must(c, err), c})
}

func (b *boxed[T]) String() string { return codec.Description(b.Codec) }

func (b *boxed[T]) Append(dst []byte, v *any) ([]byte, error) {
	return b.Codec.Append(dst, new((*v).(T)))
}

func (b *boxed[T]) Decode(src []byte, v *any) error {
	var cmd T
	err := b.decoder.Decode(src, &cmd)
	*v = cmd
	return err
}

func (b *boxed[T]) Resolve(description string) (codec.Decoder[any], error) {
	d, err := codec.Resolve(b.Codec, description)
	return &boxed[T]{b.Codec, d}, err
}
