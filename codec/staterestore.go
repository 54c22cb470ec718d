package codec

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"
	"unsafe"

	"google.golang.org/protobuf/proto"
)

// maxReadDepth is maxStateDepth for reading. It leaves room for the pointers at the deepest level, and for those that a later version of
// the type adds.
const maxReadDepth = 2 * maxStateDepth

// unmarshalSavedProto accepts a deep message, because the program has built the message.
var unmarshalSavedProto = proto.UnmarshalOptions{RecursionLimit: maxStateDepth}

var errLink = errors.New("reference to an object or a zone that does not exist")

// restorer reads the parts of a saved state that are encoded differently in a message.
type restorer struct {
	// The fields are empty for a state in treeFormat.
	zones   []*time.Location
	objects [][]byte
	made    []madeObject  // by number
	found   []foundObject // the inverse of made, including the objects that are not read yet
	// The following fields are empty for a state without homes.
	slices     map[*byte]savedArray // by the first byte of their encoding
	arrays     map[arrayKey]reflect.Value
	containers map[int][]container // by number, with an entry for each Go type
}

// madeObject is a restored object. Another version of the type may read one object as several Go types, which form a list.
type madeObject struct {
	typ  reflect.Type
	at   unsafe.Pointer
	next *madeObject
}

// as returns the entry of the list for a type, which it adds if necessary.
func (m *madeObject) as(t reflect.Type) *madeObject {
	for m.typ != nil && m.typ != t {
		if m.next == nil {
			m.next = new(madeObject)
		}
		m = m.next
	}
	m.typ = t
	return m
}

type foundObject struct {
	object int
	place
}

// readTree reads the rest of a state in treeFormat into the value at p.
func readTree(r *reader, root *shape, p unsafe.Pointer) error {
	r.restorer = new(restorer)
	return r.finish(r.readSteps(root.steps, p, maxReadDepth))
}

// readLinked reads the rest of a state in linkedFormat into the variable.
func readLinked(r *reader, root *shape, variable place) error {
	x := &restorer{
		zones: []*time.Location{time.UTC}, found: []foundObject{{0, place{root, variable.at}}},
		slices: map[*byte]savedArray{}, arrays: map[arrayKey]reflect.Value{}, containers: map[int][]container{},
	}
	count, err := r.uvarint(math.MaxInt32)
	for ; count > 0 && err == nil; count-- {
		var z zone
		z, err = r.readZone()
		x.zones = append(x.zones, z.location())
	}
	var parts [][]byte
	for err == nil && r.remaining() > 0 {
		var part []byte
		part, err = r.readPrefixed()
		parts = append(parts, part)
	}
	if err != nil || len(parts) < 3 {
		return cmp.Or(err, errTruncated)
	}
	x.objects = parts[2:]
	x.made, x.found = make([]madeObject, len(x.objects)), slices.Grow(x.found, len(x.objects))
	x.made[0].as(root.typ).at = variable.at
	homes, err := x.readHomes(&reader{buf: parts[0]})
	if err == nil {
		err = x.readSlices(&reader{buf: parts[1]})
	}
	for i := 0; err == nil && i < len(x.found); i++ {
		err = x.readObject(x.found[i].object, x.found[i].place, maxReadDepth)
	}
	if err != nil || len(homes) == 0 {
		return err
	}
	return x.readAgain(homes, variable)
}

// readObject reads an object into a value.
func (x *restorer) readObject(object int, to place, depth int) error {
	if object < 0 || object >= len(x.objects) {
		return errLink
	}
	r := linkedReader(x.objects[object])
	r.restorer = x
	return r.finish(r.readSteps(to.shape.steps, to.at, depth))
}

// pointerTo returns the address of an object, which it reads later if the object is new.
func (x *restorer) pointerTo(object int, s *shape) (unsafe.Pointer, error) {
	if object < 0 || object >= len(x.objects) {
		return nil, errLink
	}
	m := x.made[object].as(s.typ)
	if m.at == nil {
		m.at = reflect.New(s.typ).UnsafePointer()
		x.found = append(x.found, foundObject{object, place{s, m.at}})
	}
	return m.at, nil
}

// reads reports whether x reads a kind instead of the reader.
func (x *restorer) reads(k kind) bool {
	isLinked := k == kTime || k == kOption || k == kOrZero || k == kUnion
	return k == kBinary || k == kProto || isLinked && x.objects != nil || k == kSlice && len(x.slices) > 0
}

// read decodes into the zero value at p.
func (x *restorer) read(r *reader, s *shape, p unsafe.Pointer, depth int) error {
	switch {
	case s.kind == kBinary || s.kind == kProto:
		raw, err := r.readPrefixed()
		if err != nil {
			return err
		}
		return s.restoreOpaque(raw, reflect.NewAt(s.typ, p).Interface())
	case s.kind == kTime:
		t, zone, err := r.readZonedTime()
		if zone >= len(x.zones) {
			return errLink
		}
		*(*time.Time)(p) = t.In(x.zones[zone])
		return err
	case depth == 0:
		return errDepth
	case s.kind == kSlice:
		return x.readSlice(r, s, p, depth-1)
	case s.kind == kUnion:
		return x.readUnion(r, s, p, depth-1)
	}
	l, err := r.readLink()
	switch {
	case err != nil || l == linkNil:
		return err
	case s.kind == kOrZero:
		return x.readValue(r, l, place{s.elem, p}, depth-1)
	}
	*(*unsafe.Pointer)(p), err = x.readPointer(r, l, s.elem, depth-1)
	return err
}

// readValue reads the value of a link into a variable that is not a pointer.
func (x *restorer) readValue(r *reader, l link, to place, depth int) error {
	if l == linkInline {
		return r.readSteps(to.shape.steps, to.at, depth)
	}
	object, _ := l.object()
	return x.readObject(object, to, depth)
}

// readPointer returns the pointer for a link to a value of shape s.
func (x *restorer) readPointer(r *reader, l link, s *shape, depth int) (unsafe.Pointer, error) {
	if object, ok := l.object(); ok {
		return x.pointerTo(object, s)
	}
	if l == linkNil {
		return nil, nil
	}
	p := reflect.New(s.typ).UnsafePointer()
	return p, x.readValue(r, l, place{s, p}, depth)
}

func (x *restorer) readUnion(r *reader, s *shape, p unsafe.Pointer, depth int) error {
	c, l, err := r.readLinkedMember(s)
	if c == nil {
		return err
	}
	if c.typ.Kind() == reflect.Pointer {
		payload, err := x.readPointer(r, l, c.payload, depth)
		c.store(p, payload)
		return err
	}
	payload := c.borrow(nil)
	defer c.release(payload)
	if l != linkNil {
		err = x.readValue(r, l, place{c.payload, payload}, depth)
	}
	c.store(p, payload)
	return err
}

// restoreOpaque decodes a kBinary or a kProto of a saved state into the zero value that v points to.
func (s *shape) restoreOpaque(raw []byte, v any) error {
	switch {
	case s.kind == kProto:
		return unmarshalSavedProto.Unmarshal(raw, v.(proto.Message))
	case len(s.opaque.zeros()) == 1 && s.isBinaryZero(raw):
		return nil // The type cannot decode its zero value, as is the case for uuid.NullUUID.
	}
	return s.opaque.decode(raw, v)
}

// checkRestores returns an error unless restoreOpaque accepts raw.
func (s *shape) checkRestores(raw []byte) error {
	// The copy protects the state from a decoder that works in place.
	_, err := guarded(func() ([]byte, error) { return nil, s.restoreOpaque(bytes.Clone(raw), reflect.New(s.typ).Interface()) })
	if err != nil {
		// The cause is not wrapped, because it may come from a codec of this package, and would then look like a limit of the format.
		return fmt.Errorf("%v cannot decode its own output: %v", s.typ, err)
	}
	return nil
}
