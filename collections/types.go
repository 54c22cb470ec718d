package collections

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/jsonvalue"
)

// types encodes and decodes the keys and values of a handle, which it receives as pointers. It is safe for concurrent
// use.
type types struct {
	pair typePair
	// key and value are the coders for the Go types in pair.
	key, value coder
	// json reports whether the handle uses [JSON].
	json bool
	// current holds the codecs in use. For [JSON], it is nil until the collection's schema is known. For Go types, it
	// changes if the collection has JSON values.
	current atomic.Pointer[codecs]
	// ownDigest is the digest of the Go types. It is zero for [JSON].
	ownDigest uint64

	// mu guards decoders, and writes to current and pinned.
	mu sync.RWMutex
	// decoders caches the decoders for other versions of the value type, by type string.
	decoders map[string]decoder
	// pinned is set once a handle has encoded a value. current does not change afterwards.
	pinned atomic.Bool

	// handles is the number of handles that share this value. It is guarded by instance.mu.
	handles int

	// misses counts the reads by key without an index since the last index build started.
	misses atomic.Int64
	// indexing is set while an index is being built.
	indexing atomic.Bool
	// hot selects the keys of the index if the table is large.
	hot hotKeys
}

// decoder decodes src into the zero value that v points to.
type decoder func(src []byte, v any) error

// codecs holds the codecs for one key type and one value type.
type codecs struct {
	key    coder
	order  *codec.Ordering
	value  coder
	decode decoder // value.decode
	row    replica.RowType
	digest uint64 // row.Digest()
}

// buffers holds scratch buffers for encoding and decoding.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// typesOf returns the types for a pair. priorityType is the type string of a queue's priorities, and is empty for other
// kinds.
func typesOf(p typePair, priorityType string) (*types, error) {
	t := &types{pair: p, decoders: make(map[string]decoder)}
	var err error
	if t.key, err = p.keyCoder(); err != nil {
		return nil, fmt.Errorf("collections: keys: %w", err)
	}
	if t.value, err = p.valueCoder(); err != nil {
		return nil, fmt.Errorf("collections: values: %w", err)
	}
	t.json = isJSON(t.key) || isJSON(t.value)
	if t.json {
		return t, nil
	}
	err = t.setCodecs(t.key, t.value, priorityType)
	t.ownDigest = t.digest()
	return t, err
}

func (t *types) setCodecs(key, value coder, priorityType string) error {
	order, err := codec.OrderingOf(key.description())
	if err != nil {
		return fmt.Errorf("collections: keys: %w", err)
	}
	row := replica.RowType{Key: replica.TypeString(key.description()), Priority: priorityType, Value: replica.TypeString(value.description())}
	t.current.Store(&codecs{key: key, order: order, value: value, decode: value.decode, row: row, digest: row.Digest()})
	return nil
}

// row returns the handle's row type. It returns nil for [JSON] and for JSON values, which other handles can adopt.
func (t *types) row() *replica.RowType {
	if t.json || t.current.Load().row.Value == jsonvalue.Type {
		return nil
	}
	return &t.current.Load().row
}

var (
	// errUndeclared reports a [JSON] handle to a collection without a schema.
	errUndeclared = errors.New("no program has declared the types of the collection")

	errTooManyTypes = errors.New("the collection has too many versions of its value type; export it and import it into a new collection")
)

// encodeKey returns the ordered encoding of a key.
func (t *types) encodeKey(k any) (string, error) {
	key, _, err := t.encode(k, nil)
	return key, err
}

// encodeValue returns the encoding of a value.
func (t *types) encodeValue(v any) (string, error) {
	_, value, err := t.encode(nil, v)
	return value, err
}

// encode returns the encodings of a key and a value, which share one allocation. A nil argument yields an empty string.
func (t *types) encode(k, v any) (key, value string, err error) {
	if k == nil && v == nil {
		return "", "", nil
	}
	c := t.current.Load()
	if v != nil {
		c = t.pin()
	}
	if c == nil {
		return "", "", errUndeclared
	}
	buf := buffers.Get().(*[]byte)
	defer buffers.Put(buf)
	b, from := (*buf)[:0], 0
	if k != nil {
		if b, err = c.key.append(b, k); err != nil {
			return "", "", err
		}
		from = len(b)
		if b, err = c.order.Append(b, b); err != nil {
			return "", "", err
		}
	}
	end := len(b) - from // length of the encoded key
	if v != nil {
		if b, err = c.value.append(b, v); err != nil {
			return "", "", err
		}
	}
	*buf = b
	both := string(b[from:])
	return both[:end], both[end:], nil
}

// decodeKey decodes the ordered encoding of a key.
func (t *types) decodeKey(text string, k any) error {
	c := t.current.Load()
	if c == nil {
		return errUndeclared
	}
	buf := buffers.Get().(*[]byte)
	defer buffers.Put(buf)
	ordered := append((*buf)[:0], text...)
	both, err := c.order.Restore(ordered, ordered)
	if err == nil {
		err = c.key.decode(both[len(ordered):], k)
	}
	*buf = both
	return err
}

// decodeValue decodes a value that was written with the type typ. An empty typ means that there is no value. In that
// case, and after an error, *v is zero.
func (t *types) decodeValue(typ, data string, v any) error {
	if typ == "" {
		return nil
	}
	decode, err := t.decoder(typ)
	if err != nil {
		return err
	}
	buf := buffers.Get().(*[]byte)
	defer buffers.Put(buf)
	*buf = append((*buf)[:0], data...)
	if err = decode(*buf, v); err != nil {
		setZero(v)
	}
	return err
}

// setZero sets *v to its zero value.
func setZero(v any) { reflect.ValueOf(v).Elem().SetZero() }

// checkValue returns the encoding that a replica.Check must contain to match a stored value. It fails if the handle
// cannot decode the value.
func (t *types) checkValue(typ, data string) (replica.Text, error) {
	c := t.pin()
	if typ == "" || typ == c.row.Value && !t.converts() {
		return replica.Text(data), nil
	}
	if err := t.decodeValue(typ, data, c.value.newValue()); err != nil {
		return "", err
	}
	text, err := replica.ConvertValue(typ, data, c.row.Value)
	return replica.Text(text), err
}

// equals reports whether a stored value equals a value that this handle has encoded.
func (t *types) equals(typ, data, encoded string) bool {
	c := t.current.Load()
	switch {
	case typ == jsonvalue.Type && t.converts():
		a, errA := t.reencode(typ, data)
		b, errB := t.reencode(typ, encoded) // after adjustExpected, it is a stored value
		return errA == nil && errB == nil && a == b
	case typ == jsonvalue.Type:
		return jsonvalue.Equal(data, encoded) // earlier releases do not write the canonical form
	case c == nil || typ == c.row.Value:
		return data == encoded
	}
	text, err := t.checkValue(typ, data)
	if err != nil || string(text) == encoded {
		return err == nil
	}
	again, err := t.reencode(typ, data)
	return err == nil && again == encoded
}

// reencode decodes a stored value into the handle's type, and encodes it again.
func (t *types) reencode(typ, data string) (string, error) {
	v := t.pin().value.newValue()
	if err := t.decodeValue(typ, data, v); err != nil {
		return "", err
	}
	return t.encodeValue(v)
}

// decoder returns the decoder for values of a type in the schema.
func (t *types) decoder(typ string) (decoder, error) {
	c := t.current.Load()
	if c == nil {
		return nil, errUndeclared
	}
	if typ == c.row.Value {
		return c.decode, nil
	}
	t.mu.RLock()
	d := t.decoders[typ]
	t.mu.RUnlock()
	if d != nil {
		return d, nil
	}
	format, description := replica.SplitType(typ)
	if own, _ := c.value.description(); format != own {
		return nil, fmt.Errorf("%w: values are %s, not %s", ErrTypeMismatch, typ, c.row.Value)
	}
	d, err := c.value.resolve(description)
	if err != nil {
		return nil, fmt.Errorf("%w: values: %w", ErrTypeMismatch, err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.decoders[typ] = d // the schema bounds the number of types
	return d, nil
}

// digest returns the digest of the types for commands.
func (t *types) digest() uint64 {
	if c := t.current.Load(); c != nil {
		return c.digest
	}
	return 0
}

// checkSchema returns an error if these types are incompatible with the schema.
func (t *types) checkSchema(s *replica.Schema) error {
	c := t.current.Load()
	if c == nil {
		return nil
	}
	if err := s.CheckTypes(c.row); err != nil {
		return fmt.Errorf("%w: %w", ErrTypeMismatch, err)
	}
	return nil
}

// JSON is a key, a priority or a value in JSON form, for programs that do not have the Go types of a collection:
//
//	prices, err := collections.NewMap[collections.JSON, collections.JSON](net, "prices")
//	prices.Put(ctx, `"BTC"`, `64000`)
//
// Either all type arguments of a handle are JSON, or none is. A node can have both JSON handles and typed handles to
// one collection, and the JSON handles need no second copy of the values. codec.JSON documents the format. Writes fail
// with [ErrNotApplied] until a program with Go types has opened the collection for writing.
//
// JSON handles open collections of any type. To create a collection whose values can be any JSON, use the value type
// any; see docs/types.md.
//
// A handle reads all versions of the value type. It writes the version that was the latest at the time of its first
// write. To write the fields of a later version, open a new handle.
type JSON string

func isJSON(c coder) bool {
	_, ok := c.(coderOf[JSON])
	return ok
}

// adoptSchema makes a [JSON] handle use the latest types of the schema, and another handle use JSON values if the
// schema has them. It does not change pinned types.
func (t *types) adoptSchema(s *replica.Schema) {
	if !t.json && hasJSONValues(s) {
		t.adoptJSONValues()
	}
	if !t.json || !s.Declared() {
		return
	}
	latest := replica.RowType{Key: s.Key, Priority: s.Priority, Value: s.Types[len(s.Types)-1]}
	if c := t.current.Load(); c != nil && c.row == latest {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pinned.Load() {
		return
	}
	key, err := jsonCoder(t.key, s.Key)
	if err != nil {
		return
	}
	value, err := jsonCoder(t.value, latest.Value)
	if err != nil {
		return
	}
	_ = t.setCodecs(key, value, s.Priority)
}

// pin returns the codecs for a write. They do not change afterwards.
func (t *types) pin() *codecs {
	if !t.pinned.Load() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.pinned.Store(t.current.Load() != nil)
	}
	return t.current.Load()
}

// jsonCoder returns a coder that encodes [JSON] as the type typ. It returns other coders unchanged, such as the coder
// for the struct{} keys of a cell.
func jsonCoder(c coder, typ string) (coder, error) {
	if !isJSON(c) {
		return c, nil
	}
	j, err := jsonCodecOf(typ)
	if err != nil {
		return nil, err
	}
	return coderOf[JSON]{jsonCodec{j}}, nil
}
