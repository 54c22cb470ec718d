package codec

// Raw returns a codec that passes bytes through unchanged, without the length prefix that [For] adds. Use it for
// payloads that are already encoded.
func Raw[T ~[]byte]() Codec[T] { return rawCodec[T]{} }

type rawCodec[T ~[]byte] struct{}

// Name implements [Codec].
func (rawCodec[T]) Name() string { return "raw/1" }

// Fingerprint implements [Codec].
func (rawCodec[T]) Fingerprint() [32]byte { return [32]byte{} }

// Append implements [Codec].
func (rawCodec[T]) Append(dst []byte, v *T) ([]byte, error) { return append(dst, *v...), nil }

// Decode implements [Codec].
func (rawCodec[T]) Decode(src []byte, v *T) error {
	*v = nil
	if len(src) > 0 {
		*v = append(*v, src...)
	}
	return nil
}
