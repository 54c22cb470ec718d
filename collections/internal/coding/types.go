// Package coding converts between the Go types of a handle and the bytes that replicas store. [Types] encodes and decodes keys and
// values, which it receives as pointers, and adapts to the collection's schema. [PairOf] and [EntryBufferOf] are the only parts that
// are instantiated for each pair of types.
//
// Its tests are in package collections and in collections/internal/versionstest.
package coding

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// Types encodes and decodes the keys and values of a handle, which it receives as pointers. It is safe for concurrent
// use.
type Types struct {
	Pair Pair
	// key and Value are the coders for the Go types in pair.
	key, Value coder
	// own is the coder of the value type's own encoding. It differs from Value only if DeclaresJSON is set. If ownErr is set, the type
	// has no such encoding, and own only creates values.
	own    coder
	ownErr error
	// DeclaresJSON is set if the handle declares JSON values that follow encoding/json, whatever its Go type.
	DeclaresJSON bool
	// JSON reports whether the handle uses JSON.
	JSON bool
	// DecodesEachRead is set if readers must not share a decoded value, so that an index has to hold encoded values.
	DecodesEachRead bool
	// OpaqueValues is set if the Go type of the values is opaque; see opaque.go.
	OpaqueValues bool
	// mayRejectRows is the result of the method with that name, unless the handle converts JSON values.
	mayRejectRows bool
	// Indexable is set if keys with equal encodings are equal under ==, so that a Go map can find them.
	Indexable bool
	// Current holds the codecs in use. For JSON, it is nil until the collection's schema is known. For Go types, it
	// changes if the collection has JSON values or predates a registered codec.
	Current atomic.Pointer[Codecs]
	// Registered is set if the schema may have a former description of a Go type, because that contains a type with a registered codec,
	// a generic type with binary methods, a uuid.UUID or a marked json.RawMessage. registeredKeys is set if the encoding of the keys
	// may differ.
	Registered, registeredKeys bool
	// examined identifies the latest schema that adoptFormer has seen. It is nil before the first one.
	examined atomic.Pointer[schemaVersion]
	// foreignKeys is set if the latest schema has another key type, whose bytes might decode to arbitrary keys.
	foreignKeys atomic.Bool
	// renameCheck is nil unless the latest schema lacks the handle's types.
	renameCheck atomic.Pointer[renameCheck]
	// hasMethods is set if a part of the Go type of the values has binary methods or a registered codec.
	hasMethods bool
	// stubErrors returns the error messages of the binary methods that decode nothing. It is set for Go types.
	stubErrors func() []string
	Skipped    Skipped
	// versions belongs to the latest schema that a JSON handle has seen, and foreign caches the result of foreignFields.
	versions atomic.Pointer[replica.Versions]
	foreign  atomic.Pointer[foreignFields]

	// mu guards spelling and decoders, and writes to current and pinned.
	mu sync.RWMutex
	// spelling has the types whose names of type arguments the handle uses. It is empty until adoptFormer sets it.
	spelling replica.Schema
	// decoders caches the decoders for other versions of the value type, by type string.
	decoders map[string]Decoder
	// Pinned is set once a handle has encoded a value. current does not change afterwards.
	Pinned atomic.Bool
}

// Decoder decodes src into the zero value that v points to.
type Decoder func(src []byte, v any) error

// Codecs holds the codecs for one key type and one value type.
type Codecs struct {
	Key    coder
	order  *codec.Ordering
	Value  coder
	decode Decoder // value.decode
	Row    replica.RowType
	Digest uint64 // row.Digest()
	// keyOrder returns nil if the stored order of the keys is right.
	keyOrder func() *keyOrder
	// previous holds the codecs that a handle with Go types has used before, or is nil.
	previous *Codecs
	// opaqueRows is set if the handle has Go types, and one of the types in Row is opaque.
	opaqueRows bool
	// messages is nil unless the values contain protobuf messages.
	messages *codec.MessageMerger
	// converter is Value if that converts JSON values to a Go type, and otherwise nil.
	converter *convertingCoder
}

// Buffers holds scratch buffers for encoding and decoding.
var Buffers = sync.Pool{New: func() any { return new([]byte) }}

// TypesOf returns the types for a pair. For a queue, priorities has the priority type as its key type. For other kinds, priorities is nil.
func TypesOf(p Pair, priorities *Types) (*Types, error) { return newTypes(p, priorities, false) }

// JSONTypesOf is like TypesOf for a handle that declares JSON values.
func JSONTypesOf(p Pair, priorities *Types) (*Types, error) { return newTypes(p, priorities, true) }

func newTypes(p Pair, priorities *Types, declaresJSON bool) (*Types, error) {
	t, priorityType := &Types{Pair: p, decoders: make(map[string]Decoder)}, ""
	if priorities != nil && !priorities.JSON {
		priorityType = priorities.Current.Load().Row.Key
	}
	var err error
	if t.key, err = p.keyCoder(); err != nil {
		return nil, fmt.Errorf("collections: keys: %w", err)
	}
	t.own, t.ownErr = p.valueCoder()
	_, jsonKeys := t.key.(jsonCoder)
	_, jsonValues := t.own.(jsonCoder)
	t.JSON = jsonKeys || jsonValues
	t.DeclaresJSON = declaresJSON && !t.JSON
	t.Value, err = t.own, t.ownErr
	if t.DeclaresJSON {
		t.Value = t.jsonValueCoder(true)
		_, err = t.standardCoder()
	}
	if err != nil {
		return nil, fmt.Errorf("collections: values: %w", err)
	}
	if t.JSON {
		return t, nil
	}
	valueType := t.valueType()
	t.DecodesEachRead = HasReferences(valueType)
	_, description := t.Value.description()
	t.hasMethods = description != jsonvalue.Description && strings.Contains(description, "binary(")
	t.stubErrors = sync.OnceValue(func() []string { return stubErrors(valueType, description, make(map[reflect.Type]bool)) })
	_, keys := t.key.description()
	t.OpaqueValues = isOpaque(description)
	keyType := reflect.TypeOf(t.key.NewValue()).Elem()
	t.registeredKeys = isRegistered(keys) || hasUUID(keyType)
	t.Registered = t.registeredKeys || isRegistered(description) || hasMarkers(description) || hasUUID(valueType) ||
		hasTypeArguments(keys, priorityType, description)
	t.mayRejectRows = mayReject(valueType, description) || mayReject(keyType, keys) // a priority is a scalar
	mayOmitFields := isRegistered(keys) && keyType.Kind() == reflect.Struct         // such as a cached hash or a time zone
	t.Indexable = !HasReferences(keyType) && !mayOmitFields
	return t, t.setCodecs(t.key, t.Value, priorityType)
}

func (t *Types) setCodecs(key, value coder, priorityType string) error {
	order, err := codec.OrderingOf(key.description())
	if err != nil {
		return fmt.Errorf("collections: keys: %w", err)
	}
	row := t.rowOf(key, value, priorityType)
	c := &Codecs{Key: key, order: order, Value: value, decode: value.decode, Row: row, Digest: row.Digest(), messages: messageMergerOf(value)}
	c.keyOrder = sync.OnceValue(func() *keyOrder { return t.newKeyOrder(c) })
	if converter, ok := value.(convertingCoder); ok {
		c.converter = &converter
	}
	if !t.JSON {
		c.previous = t.Current.Load()
		c.opaqueRows = HasOpaque(row.Key, row.Priority, row.Value)
	}
	t.Current.Store(c)
	return nil
}

// rowOf returns the types that the handle declares for these coders.
func (t *Types) rowOf(key, value coder, priorityType string) replica.RowType {
	return t.spelling.Respell(replica.RowType{
		Key: replica.TypeString(key.description()), Priority: priorityType, Value: replica.TypeString(value.description()),
	})
}

// IsSameAs reports whether two handles of a replica can share their types.
func (t *Types) IsSameAs(other *Types) bool {
	return !t.JSON && t.Pair == other.Pair && t.DecodesEachRead == other.DecodesEachRead && t.DeclaresJSON == other.DeclaresJSON
}

// Row returns the handle's row type. It returns nil for JSON and for JSON values, which other handles can adopt.
func (t *Types) Row() *replica.RowType {
	if t.JSON || t.Current.Load().Row.Value == jsonvalue.Type {
		return nil
	}
	return &t.Current.Load().Row
}

var (
	// ErrUndeclared reports a JSON handle to a collection without a schema.
	ErrUndeclared = errors.New("no program has declared the types of the collection")

	errForeignKeys = fmt.Errorf("%w: the collection's keys have another type or codec", fault.ErrTypeMismatch)

	ErrTooManyTypes = errors.New("the collection has too many versions of its value type; export it and import it into a new collection")
)

// EncodeKey returns the ordered encoding of a key.
func (t *Types) EncodeKey(k any) (string, error) {
	key, _, err := t.Encode(k, nil)
	return key, err
}

// EncodeValue returns the encoding of a value.
func (t *Types) EncodeValue(v any) (string, error) {
	_, value, err := t.Encode(nil, v)
	return value, err
}

// Encode returns the encodings of a key and a value, which share one allocation. A nil argument yields an empty string.
func (t *Types) Encode(k, v any) (key, value string, err error) {
	if k == nil && v == nil {
		return "", "", nil
	}
	c := t.Current.Load()
	if v != nil {
		c = t.Pin()
	}
	if c == nil {
		return "", "", ErrUndeclared
	}
	buf := Buffers.Get().(*[]byte)
	defer Buffers.Put(buf)
	b, from := (*buf)[:0], 0
	if k != nil {
		if b, from, err = c.appendKey(b, k); err != nil {
			return "", "", err
		}
	}
	end := len(b) - from // length of the encoded key
	if v != nil {
		if b, err = c.Value.Append(b, v); err != nil {
			return "", "", err
		}
		if c.messages != nil {
			c.messages.PreferKnown(b[from+end:])
		}
	}
	*buf = b
	both := string(b[from:])
	return both[:end], both[end:], nil
}

// CheckDecodes returns an error if the handle could not read a value that it has encoded for a write. Only the methods of a type and
// registered codecs can reject their own output. It ignores the errors of a method that decodes nothing.
func CheckDecodes[T string | []byte](t *Types, encoded T) error {
	if c := t.converter(); !t.hasMethods && (c == nil || !c.hasMethods) {
		return nil
	}
	c := t.Pin()
	err := errorOrPanic(func() error { return t.DecodeValue(c.Row.Value, string(encoded), c.Value.NewValue()) })
	if err == nil || slices.ContainsFunc(t.stubErrors(), func(message string) bool { return strings.HasSuffix(err.Error(), message) }) {
		return nil
	}
	return fmt.Errorf("%w: its type cannot decode it; if the field can be unset, make it a pointer: %s", codec.ErrValue, err)
}

// appendKey appends scratch data to dst, and then the ordered encoding of a key, which starts at the index from.
func (c *Codecs) appendKey(dst []byte, k any) (b []byte, from int, err error) {
	if b, err = c.Key.Append(dst, k); err != nil {
		return nil, 0, jsonvalue.InKey(err)
	}
	from = len(b)
	b, err = c.order.Append(b, b[len(dst):])
	return b, from, err
}

// EncodeKeyIn is like EncodeKey, but does not allocate. The result refers to *buf, which it overwrites.
func (t *Types) EncodeKeyIn(buf *[]byte, k any) ([]byte, error) {
	c := t.Current.Load()
	if c == nil {
		return nil, ErrUndeclared
	}
	b, from, err := c.appendKey((*buf)[:0], k)
	if err != nil {
		return nil, err
	}
	*buf = b
	return b[from:], nil
}

// DecodeKey decodes the ordered encoding of a key.
func (t *Types) DecodeKey(text string, k any) error {
	c := t.Current.Load()
	if c == nil {
		return ErrUndeclared
	}
	if t.foreignKeys.Load() {
		return errForeignKeys
	}
	buf := Buffers.Get().(*[]byte)
	defer Buffers.Put(buf)
	ordered := append((*buf)[:0], text...)
	both, err := c.order.Restore(ordered, ordered)
	if err == nil {
		err = c.Key.decode(both[len(ordered):], k)
	}
	*buf = both
	return err
}

// DecodeValue decodes a value that was written with the type typ. An empty typ means that there is no value. In that
// case, and after an error, *v is zero.
func (t *Types) DecodeValue(typ, data string, v any) error {
	if typ == "" {
		return nil
	}
	decode, err := t.Decoder(typ)
	if err != nil {
		return err
	}
	buf := Buffers.Get().(*[]byte)
	defer Buffers.Put(buf)
	*buf = append((*buf)[:0], data...)
	if err = decode(*buf, v); err != nil {
		SetZero(v)
	}
	return err
}

// DecodeEntry is DecodeValue for a read that skips the entry after an error. It records the entry in Skipped.
func (t *Types) DecodeEntry(key, typ, data string, v any) error {
	err := t.DecodeValue(typ, data, v)
	if err != nil {
		t.Skipped.Add(key, data, err)
	}
	return err
}

// OptionalType returns the type string with which JSON is encoded for the handle. It lets the JSON omit fields with binary methods, if
// the handle has their Go types. Reencode converts such a value to the handle's type.
func (t *Types) OptionalType() string {
	typ := t.Pin().Row.Value
	if !t.hasMethods {
		return typ
	}
	format, description := replica.SplitType(typ)
	return replica.TypeString(format, codec.Optional(description))
}

// SetZero sets *v to its zero value.
func SetZero(v any) { reflect.ValueOf(v).Elem().SetZero() }

// CheckValue returns the encoding that a replica.Check must contain to match a stored value. It fails if the handle
// cannot decode the value.
func (t *Types) CheckValue(typ, data string) (replica.Text, error) {
	c := t.Pin()
	if typ == "" || typ == c.Row.Value && !t.Converts() {
		return replica.Text(data), nil
	}
	if err := t.DecodeValue(typ, data, c.Value.NewValue()); err != nil {
		return "", err
	}
	text, err := replica.ConvertValue(typ, data, c.Row.Value)
	return replica.Text(text), err
}

// Equals reports whether a stored value equals a value that this handle has encoded.
func (t *Types) Equals(typ, data, encoded string) bool {
	c := t.Current.Load()
	switch {
	case typ == jsonvalue.Type && t.Converts():
		a, errA := t.Reencode(typ, data)
		b, errB := t.Reencode(typ, encoded) // in a repeated check, it is a stored value
		return errA == nil && (a == encoded || errB == nil && a == b)
	case typ == jsonvalue.Type:
		return jsonvalue.Equal(data, encoded) // stored JSON need not be in the canonical form
	case c == nil || typ == c.Row.Value:
		return data == encoded || t.OpaqueValues && t.decodesTo(typ, data, encoded)
	}
	text, err := t.CheckValue(typ, data)
	return err == nil && (string(text) == encoded || t.decodesTo(typ, data, encoded))
}

// Reencode decodes a stored value into the handle's type, and encodes it again.
func (t *Types) Reencode(typ, data string) (string, error) {
	v := t.Pin().Value.NewValue()
	if err := t.DecodeValue(typ, data, v); err != nil {
		return "", err
	}
	return t.EncodeValue(v)
}

// Decoder returns the decoder for values of a type in the schema.
func (t *Types) Decoder(typ string) (Decoder, error) {
	c := t.Current.Load()
	if c == nil {
		return nil, ErrUndeclared
	}
	if typ == c.Row.Value {
		return c.decode, nil
	}
	if err := t.RenameError(); err != nil {
		return nil, err
	}
	t.mu.RLock()
	d := t.decoders[typ]
	t.mu.RUnlock()
	if d != nil {
		return d, nil
	}
	format, description := replica.SplitType(typ)
	if own, _ := c.Value.description(); format != own {
		return nil, fmt.Errorf("%w: values are %s, not %s", fault.ErrTypeMismatch, typ, c.Row.Value)
	}
	d, err := c.Value.resolve(description)
	if err != nil {
		return nil, fmt.Errorf("%w: values: %w", fault.ErrTypeMismatch, err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.decoders[typ] = d // the schema bounds the number of types
	return d, nil
}

// Digest returns the digest of the types for commands.
func (t *Types) Digest() uint64 {
	if c := t.Current.Load(); c != nil {
		return c.Digest
	}
	return 0
}

// CheckSchema returns an error if these types are incompatible with the schema, or may rename one of its fields.
func (t *Types) CheckSchema(s *replica.Schema) error {
	c := t.Current.Load()
	if c == nil {
		return nil
	}
	err := s.CheckTypes(c.Row)
	if err == nil {
		err = s.CheckRenames(c.Row)
	}
	if err != nil && t.DeclaresJSON && !HasJSONValues(s) {
		err = fmt.Errorf("the option JSONValues cannot change an existing collection; omit it, or write the entries to a new collection: %w", err)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", fault.ErrTypeMismatch, err)
	}
	return c.checkConversion(s)
}

// AdoptSchema makes a JSON handle use the latest types of the schema, and another handle use JSON values or a former
// encoding if the schema has them. It does not change pinned types.
func (t *Types) AdoptSchema(s *replica.Schema) {
	if t.Registered && s.Declared() {
		t.adoptFormer(s)
	}
	if !t.JSON {
		if HasJSONValues(s) {
			t.adoptJSONValues(s)
		}
		if differs := s.Declared() && s.Key != t.Current.Load().Row.Key; differs != t.foreignKeys.Load() {
			t.foreignKeys.Store(differs)
		}
		t.checkRenames(s)
		return
	}
	if !s.Declared() {
		return
	}
	defer t.adoptVersions(s.Versions()) // it needs the codecs first
	values := s.ValueTypes()
	latest := replica.RowType{Key: s.Key, Priority: s.Priority, Value: values[len(values)-1]}
	if c := t.Current.Load(); c != nil && c.Row == latest {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.Pinned.Load() {
		return
	}
	key, err := coderForType(t.key, s.Key)
	if err != nil {
		return
	}
	value, err := coderForType(t.Value, latest.Value)
	if err != nil {
		return
	}
	_ = t.setCodecs(key, value, s.Priority)
}

func (t *Types) adoptVersions(versions *replica.Versions) {
	if _, isJSON := t.Value.(jsonCoder); isJSON && t.Current.Load() != nil && versions != t.versions.Load() {
		t.versions.Store(versions)
	}
}

// Pin returns the codecs for a write. They do not change afterwards.
func (t *Types) Pin() *Codecs {
	if !t.Pinned.Load() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.Pinned.Store(t.Current.Load() != nil)
	}
	return t.Current.Load()
}
