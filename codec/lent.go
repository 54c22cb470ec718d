package codec

import "unsafe"

// DecodeLent is like Decode, but each []byte in the value aliases src. These slices are valid as long as src is, and
// must not be modified. Strings are copied. Package streams calls DecodeLent for consumers that reuse the memory of
// items, and for items whose memory it hands over to the program.
func (pc *postcard[T]) DecodeLent(src []byte, v *T) error {
	return (*program)(pc).read(&reader{buf: src, anyOrder: pc.cfg.anyOrder, alias: true}, unsafe.Pointer(v))
}

// DecodeLent is like Decode, but the value aliases src.
func (rawCodec[T]) DecodeLent(src []byte, v *T) error {
	*v = nil
	if len(src) > 0 {
		*v = src[:len(src):len(src)]
	}
	return nil
}
