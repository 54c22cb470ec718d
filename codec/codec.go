package codec

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"unsafe"
)

// Codec encodes and decodes values of type T. Create a codec once, when a stream, group or collection is opened. A
// codec is safe for concurrent use.
type Codec[T any] interface {
	// Name returns a short name for the format and its version, such as "postcard/1" or "cbor/1". The writer and the
	// reader must use the same format.
	Name() string

	// Fingerprint identifies the type on which the writer and the reader must agree. It is the BLAKE3 digest of the
	// canonical description of T. A zero fingerprint means that the format tolerates different types.
	Fingerprint() [32]byte

	// Append appends the encoding of v to dst. A value always has the same encoding. On failure, Append returns dst
	// unchanged and an error that wraps [ErrValue].
	Append(dst []byte, v *T) ([]byte, error)

	// Decode decodes src into v, which should point to a zero value. It rejects trailing bytes and does not retain src.
	// On failure, it returns an error that wraps [ErrMalformed], and *v must not be used.
	Decode(src []byte, v *T) error
}

var (
	// ErrType is wrapped by the error of a constructor if values of the type would not survive a round trip.
	ErrType = errors.New("codec: unsuitable type")
	// ErrValue is wrapped by the error of Append if the value cannot be encoded.
	ErrValue = errors.New("codec: value has no encoding")
	// ErrMalformed is wrapped by the error of Decode if the input is not a valid encoding.
	ErrMalformed = errors.New("codec: malformed input")
)

// MaxDepth is the maximum nesting depth of pointers, slices, maps and unions, for both encoding and decoding. It also
// makes the encoding of a cyclic value fail.
const MaxDepth = 32

// Option configures the codec that [For] returns.
type Option func(*config) error

type config struct {
	// unions holds the members of each interface type that was passed to WithUnion.
	unions map[reflect.Type]*union
	// anyOrder is true if Decode accepts map entries in any order.
	anyOrder bool
	// key is true if the values are map keys.
	key bool
	// strict is true for a codec from Strict.
	strict bool
	// marksRawJSON is set by MarkRawJSON.
	marksRawJSON bool
	// readsBinaryUUIDs is set for data that was stored with the binary methods of another uuid.UUID; see binaryUUID.
	readsBinaryUUIDs bool
	// unregistered holds the types whose registered codecs are ignored.
	unregistered map[reflect.Type]bool
}

// AnyMapOrder makes Decode accept map entries in any order, as programs in other languages may write them. Duplicate
// keys are still rejected. By default, Decode accepts only the order that Append writes, so that each value has exactly
// one encoding. The option affects neither Append nor the fingerprint.
func AnyMapOrder() Option {
	return func(c *config) error {
		c.anyOrder = true
		return nil
	}
}

// programCache caches the programs that were compiled without options other than MarkRawJSON.
var programCache sync.Map // programKey -> *program

type programKey struct {
	typ          reflect.Type
	marksRawJSON bool
}

// For returns the default codec for T. It uses the first of these formats that applies:
//
//   - the codec that was passed to [Register] for T,
//   - [Proto], if T is a protobuf message,
//   - the type's binary methods, if *T declares UnmarshalBinary and either AppendBinary or MarshalBinary,
//   - postcard, which the package documentation describes.
//
// If T cannot be encoded, For returns an [ErrType] that names the field and the reason. Call For once for each stream,
// group or collection. The compiled form of a type is cached if there are no options.
func For[T any](opts ...Option) (Codec[T], error) {
	p, o, err := formatFor(reflect.TypeFor[T](), opts)
	return typed[T](p, o, err)
}

// formatFor is formatOf with options.
func formatFor(t reflect.Type, opts []Option) (*program, *external, error) {
	cfg, err := configOf(t, opts)
	if err != nil {
		return nil, nil, err
	}
	return formatOf(t, cfg)
}

func configOf(t reflect.Type, opts []Option) (cfg config, err error) {
	for _, o := range opts {
		if err := o(&cfg); err != nil {
			return cfg, fmt.Errorf("%w %v: %w", ErrType, t, err)
		}
	}
	return cfg, nil
}

// formatOf returns either a postcard program or an external format for t.
func formatOf(t reflect.Type, cfg config) (*program, *external, error) {
	elem := registrable(t)
	switch r := cfg.registrationOf(elem); {
	case r != nil && elem == t:
		return nil, binaryFormat(t, r, cfg), nil
	case r != nil && cfg.key:
		return nil, pointerFormat(binaryFormat(elem, r, cfg)), nil
	case r == nil && !cfg.key:
		if e, err := ownFormat(t, cfg); e != nil || err != nil {
			return nil, e, err
		}
	}
	p, err := programFor(t, cfg)
	if err == nil && p.root.kind == kBinary {
		return nil, binaryFormat(t, nil, cfg), nil
	}
	return p, nil, err
}

// ownFormat returns the format of a protobuf message or of a type with binary methods, and nil for other types.
func ownFormat(t reflect.Type, cfg config) (*external, error) {
	switch name, ok, err := messageName(t); {
	case err != nil:
		return nil, fmt.Errorf("%w %v: %w", ErrType, t, err)
	case ok:
		return protoFormat(t, name, cfg), nil
	}
	switch hasMethods, err := hasBinaryMethods(t); {
	case err != nil:
		return nil, fmt.Errorf("%w %v: %w", ErrType, t, err)
	case hasMethods:
		return binaryFormat(t, nil, cfg), nil
	}
	return nil, nil
}

// typed wraps a format in a Codec[T]. The wrappers are kept small, because the compiler instantiates their methods for
// each T.
func typed[T any](p *program, o *external, err error) (Codec[T], error) {
	switch {
	case err != nil:
		return nil, err
	case o != nil:
		return (*externalCodec[T])(o), nil
	default:
		return (*postcard[T])(p), nil
	}
}

// Key returns a codec for map keys. It is like [For], but it rejects NaN and encodes -0 as +0, so that two keys are
// equal exactly if their encodings are equal.
//
// Key returns an [ErrType] if K contains a pointer, an interface, an excluded field, a time.Time or a url.URL, except inside
// a type with binary methods or a registered codec. K itself may point to a type with a registered codec. See [Ordering] for
// the sort order of keys.
func Key[K comparable]() (Codec[K], error) {
	return typed[K](formatOf(reflect.TypeFor[K](), config{key: true}))
}

// Must returns c, and panics if err is not nil. It is intended for package-level variables and tests.
func Must[T any](c Codec[T], err error) Codec[T] {
	if err != nil {
		panic(err)
	}
	return c
}

func programFor(t reflect.Type, cfg config) (*program, error) {
	cacheable := len(cfg.unions) == 0 && !cfg.anyOrder && !cfg.key && !cfg.strict && len(cfg.unregistered) == 0 && !cfg.readsBinaryUUIDs
	key := programKey{t, cfg.marksRawJSON}
	if cacheable {
		if p, ok := programCache.Load(key); ok {
			return p.(*program), nil
		}
	}
	p, err := compile(t, cfg)
	if err != nil {
		return nil, err
	}
	if cacheable {
		cached, _ := programCache.LoadOrStore(key, p)
		return cached.(*program), nil
	}
	return p, nil
}

// programOf returns the program of a codec from this package's For, Key or Proto, and nil for any other.
func programOf(c any) *program {
	if own, ok := c.(interface{ compiled() *program }); ok {
		return own.compiled()
	}
	return nil
}

// postcard is the Codec for a program.
type postcard[T any] program

func (pc *postcard[T]) compiled() *program { return (*program)(pc) }

// Name implements [Codec].
func (*postcard[T]) Name() string { return "postcard/1" }

// Fingerprint implements [Codec].
func (pc *postcard[T]) Fingerprint() [32]byte { return pc.fingerprint }

// String returns the description from which the fingerprint is computed.
func (pc *postcard[T]) String() string { return pc.description }

// Append implements [Codec].
func (pc *postcard[T]) Append(dst []byte, v *T) ([]byte, error) {
	return (*program)(pc).append(dst, unsafe.Pointer(v))
}

// Decode implements [Codec].
func (pc *postcard[T]) Decode(src []byte, v *T) error {
	return (*program)(pc).decode(src, unsafe.Pointer(v))
}
