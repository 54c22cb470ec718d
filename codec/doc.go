// Package codec encodes Go values to bytes that are identical on every platform, and decodes them.
//
// [For] returns the default codec, which suits most types. It uses the postcard format, so Rust programs can read and
// write the same bytes with serde and postcard. The format is compact and canonical: each value has exactly one
// encoding, and Decode accepts no other.
//
// [StateOf] saves and restores the state of a program, which has fewer limits than a message.
//
// A writer and a reader have the same type if the fingerprints of their codecs are equal. If they have different
// versions of a type, [Resolve] builds a decoder from the writer's [Description]. [JSON] converts values to and from
// JSON using only a description. Use [CBOR] for readers in other languages, [Proto] for protobuf messages, and [Raw]
// for bytes that are already encoded.
//
// # Types
//
//	Go                              encoding                                  Rust
//	bool                            0 or 1                                    bool
//	uint8, int8                     one byte                                  u8, i8
//	uint16, uint32, uint64          varint (LEB128)                           u16, u32, u64
//	int16, int32, int64             zigzag varint                             i16, i32, i64
//	uint, int                       as uint64, int64                          u64, i64
//	float32, float64                4 or 8 bytes, little-endian               f32, f64
//	string                          varint length, UTF-8                      String
//	[]T                             varint length, elements                   Vec<T>
//	[3]T                            elements                                  [T; 3]
//	struct                          fields in order                           struct, tuple
//	*T                              0, or 1 and the value                     Option<T>
//	map[K]V                         varint length, key-value pairs            map
//	interface with [WithUnion]      varint tag, the member's value            enum
//	time.Time                       seconds and nanoseconds since 1970, UTC   (i64, u32)
//	time.Duration                   nanoseconds, as int64                     i64
//	big.Int                         sign as int8, []uint32, lowest first      BigInt
//	big.Rat                         numerator, denominator, reduced           BigRational
//	url.URL                         varint length, the URL as a string        Url
//	netip.Addr                      varint length, 0, 4 or 16 bytes, zone     Vec<u8>
//	netip.AddrPort, netip.Prefix    as Addr, then port (2 bytes) or bits (1)  Vec<u8>
//	type with binary methods        varint length, output of the methods      Vec<u8>
//	type passed to [Register]       varint length, output of its codec        Vec<u8>
//	protobuf message                varint length, the message                Vec<u8>
//
// A varint stores seven bits in each byte, least significant first. The top bit is set if another byte follows. Zigzag
// encoding maps 0, -1, 1, -2 to 0, 1, 2, 3. The types in the last six rows have no length prefix if they are the
// top-level value.
//
// All fields of a struct must be exported. The tag `mosaik:"-"` excludes a field, which then decodes as zero. The tag
// `mosaik:"name"` sets the name of the field in the description, so that the Go field can be renamed. Fields named _
// are excluded.
//
// [For] rejects types whose values would not survive a round trip: channels, functions, complex numbers, uintptr,
// interfaces without [WithUnion], and structs with unexported fields. It ignores binary methods that are promoted from
// an embedded field, because they would lose the other fields, and Append rejects a value whose binary methods lose an
// exported field. [Register] gives a codec to such types. Types may be recursive through pointers, slices and maps.
//
// # Canonical encoding
//
//   - Map entries are sorted by their encoded keys, so "b" precedes "aa". Rust's maps use a different order; see
//     [AnyMapOrder].
//   - Varints use the fewest possible bytes.
//   - Nil and empty slices and maps have the same encoding, and decode to nil.
//   - Strings must be valid UTF-8.
//   - A time loses its time zone and its monotonic clock reading.
//   - In map keys, NaN is rejected and -0 is encoded as +0. Pointers, interfaces, times and URLs cannot be map keys.
//
// If Decode accepts an input, Append encodes the result to the same bytes. The only exceptions are types with binary
// methods or a registered codec, and protobuf messages, which may accept several encodings of a value.
//
// # Untrusted input
//
// Decode allocates at most the length of the input times a constant that depends on the type. Nesting is limited to
// [MaxDepth]. Decode does not panic unless a type's own methods do.
package codec
