package codec

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"
	"unsafe"
)

// frozen is a copy of a state in the linked encoding. Commands wait while it is made, so it leaves all other work for later: its
// maps are unsorted, its objects and zones are numbered as they were found, and nothing is checked.
type frozen struct {
	data    []byte
	objects []frozenObject
	// targets holds the objects that each object links to.
	targets []uint32
	// zones holds the zones from number one on.
	zones []zone
	// slices holds the slices that are not empty, if the type has pointers.
	slices []frozenSlice
	// shares is set if an object has several pointers.
	shares bool
}

// frozenObject is an object of a frozen state. Its data and its targets follow the previous object's.
type frozenObject struct {
	shape               *shape
	address             uintptr
	dataEnd, targetsEnd int
}

// object returns the encoding of an object, and the objects that it links to.
func (f *frozen) object(i int) (encoded []byte, targets []uint32) {
	var previous frozenObject
	if i > 0 {
		previous = f.objects[i-1]
	}
	return f.data[previous.dataEnd:f.objects[i].dataEnd], f.targets[previous.targetsEnd:f.objects[i].targetsEnd]
}

// frozenSize is the size of a frozen state. It spares the next one from growing its buffers.
type frozenSize struct{ data, objects, targets int }

func (f *frozen) size() frozenSize { return frozenSize{len(f.data), len(f.objects), len(f.targets)} }

// place identifies a value in memory. A struct and its first field have the same address.
type place struct {
	shape *shape
	at    unsafe.Pointer
}

// freezer makes a frozen state.
type freezer struct {
	*frozen
	// found holds the objects by number, including those that are not encoded yet.
	found []place
	// numbers is the inverse of found for the first object at each address, and nested for further ones. A key without pointers
	// makes the map twice as fast.
	numbers map[uintptr]uint32
	nested  map[place]uint32
	// zoneNumbers is the inverse of zones.
	zoneNumbers map[zone]int
	// open holds the maps and slices below MaxDepth that are being encoded.
	open map[sliceHeader]bool
	// hasPointers is set if the type has any.
	hasPointers bool
}

var (
	errContainsItself = errors.New("a map or a slice contains itself; close the cycle with a pointer")
	errStateDepth     = fmt.Errorf("maps, slices and interfaces are nested deeper than %d; link the levels with pointers", maxStateDepth)
)

// freeze copies the value at p. last is the size of its previous copy.
func freeze(root *shape, p unsafe.Pointer, hasPointers bool, last frozenSize) (*frozen, error) {
	room := func(n int) int { return n + n/16 } // for the state to grow
	f := &freezer{
		frozen:  &frozen{objects: make([]frozenObject, 0, room(last.objects)), targets: make([]uint32, 0, room(last.targets))},
		found:   make([]place, 0, room(last.objects)),
		numbers: make(map[uintptr]uint32, room(last.objects)), nested: map[place]uint32{},
		zoneNumbers: map[zone]int{}, open: map[sliceHeader]bool{}, hasPointers: hasPointers,
	}
	f.number(place{root, p})
	data := make([]byte, 0, room(last.data))
	for i := 0; i < len(f.found); i++ {
		o := f.found[i]
		var err error
		if data, err = f.appendSteps(reserve(data), o.shape.steps, o.at, 0); err != nil {
			return nil, inObject(i, o.shape, err)
		}
		f.objects = append(f.objects, frozenObject{o.shape, uintptr(o.at), len(data), len(f.targets)})
	}
	f.data = data
	return f.frozen, nil
}

// reserve doubles the capacity of a large buffer that is almost full. append would add only a quarter, and so allocate five times
// the final size.
func reserve(dst []byte) []byte {
	const margin = 1 << 10
	if cap(dst)-len(dst) < margin && len(dst) > 16*margin {
		return slices.Grow(dst, len(dst))
	}
	return dst
}

// isPlain reports whether the linked encoding of a kind is its postcard encoding.
func (k kind) isPlain() bool {
	const linked = 1<<kString | 1<<kTime | 1<<kOption | 1<<kSlice | 1<<kArray | 1<<kMap | 1<<kUnion
	return uint64(linked)>>k&1 == 0
}

// appendSteps encodes the value at base, which is nested in depth slices, maps and unions of its object.
func (f *freezer) appendSteps(dst []byte, steps []step, base unsafe.Pointer, depth int) (_ []byte, err error) {
	for len(steps) > 0 {
		s, n := &steps[0], 1
		switch p := unsafe.Add(base, s.offset); {
		case s.kind == kString:
			dst = appendText(dst, *(*string)(p))
		case s.kind <= kF64: // numbers cannot fail, so one call encodes all that follow
			for n < len(steps) && steps[n].kind <= kF64 {
				n++
			}
			dst, _ = appendSteps(dst, steps[:n], base, 0)
		case s.kind == kTime:
			dst = appendZonedTime(dst, *(*time.Time)(p), f.zoneNumber(*(*time.Time)(p)))
		case s.kind.isPlain():
			dst, err = appendSteps(dst, steps[:1], base, 0)
		default:
			dst, err = f.appendComposite(dst, s.shape, p, depth)
		}
		if err != nil {
			return nil, inPart(s.field, err)
		}
		steps = steps[n:]
	}
	return dst, nil
}

func (f *freezer) appendComposite(dst []byte, s *shape, p unsafe.Pointer, depth int) ([]byte, error) {
	switch {
	case s.kind == kOption:
		return appendUvarint(dst, uint64(f.link(s.elem, *(*unsafe.Pointer)(p)))), nil
	case s.kind == kArray:
		return f.appendElems(dst, s.elem, p, s.len, depth)
	case depth == maxStateDepth:
		return nil, errStateDepth
	case s.kind == kUnion:
		return f.appendUnion(dst, s, p, depth+1)
	}
	if depth >= MaxDepth { // only a deep value can be infinite, so others are spared the check
		key := sliceHeader{data: *(*unsafe.Pointer)(p)}
		if s.kind == kSlice {
			key = *(*sliceHeader)(p)
		}
		if f.open[key] {
			return nil, errContainsItself
		}
		f.open[key] = true
		defer delete(f.open, key)
	}
	if s.kind == kMap {
		return f.appendMap(dst, s, p, depth+1)
	}
	return f.appendSlice(dst, s.elem, (*sliceHeader)(p), depth+1)
}

// link returns the link for a pointer to a value of shape s.
func (f *freezer) link(s *shape, p unsafe.Pointer) link {
	if p == nil {
		return linkNil
	}
	if s.typ.Size() == 0 { // Go does not define whether such pointers are equal
		return linkInline
	}
	n, found := f.number(place{s, p})
	f.shares = f.shares || found
	f.targets = append(f.targets, n)
	return linkTo(int(n))
}

// number returns the number of an object, and whether it has been found before.
func (f *freezer) number(v place) (n uint32, found bool) {
	n, found = f.numbers[uintptr(v.at)]
	isNested := found && f.found[n] != v
	if isNested {
		n, found = f.nested[v]
	}
	if found {
		return n, true
	}
	n, f.found = uint32(len(f.found)), append(f.found, v)
	if isNested {
		f.nested[v] = n
	} else {
		f.numbers[uintptr(v.at)] = n
	}
	return n, false
}

func (f *freezer) zoneNumber(t time.Time) int {
	if t.Location() == time.UTC {
		return 0
	}
	z := zoneOf(t)
	if f.zoneNumbers[z] == 0 {
		f.zones = append(f.zones, z)
		f.zoneNumbers[z] = len(f.zones)
	}
	return f.zoneNumbers[z]
}

func (f *freezer) appendSlice(dst []byte, elem *shape, v *sliceHeader, depth int) ([]byte, error) {
	offset := len(dst)
	dst = appendUvarint(dst, uint64(v.len))
	switch {
	case elem.min == 0 && v.len > maxEmptyElems:
		return nil, errTooManyEmpty
	case elem.min == 0 || v.len == 0:
		return dst, nil
	case f.hasPointers:
		f.slices = append(f.slices, frozenSlice{array{elem, uintptr(v.data), v.len, v.cap}, offset})
	}
	return f.appendElems(dst, elem, v.data, v.len, depth)
}

func (f *freezer) appendElems(dst []byte, elem *shape, p unsafe.Pointer, n, depth int) (_ []byte, err error) {
	if !slices.ContainsFunc(elem.steps, func(s step) bool { return s.kind > kF64 }) {
		return appendElems(slices.Grow(dst, n*elem.min), elem, p, n, 0) // numbers cannot fail
	}
	size := elem.typ.Size()
	for i := range n {
		if dst, err = f.appendSteps(reserve(dst), elem.steps, unsafe.Add(p, uintptr(i)*size), depth); err != nil {
			return nil, inPart("[]", err)
		}
	}
	return dst, nil
}

func (f *freezer) appendMap(dst []byte, s *shape, p unsafe.Pointer, depth int) (_ []byte, err error) {
	m := s.mapScratch()
	defer s.release(m)
	*(*unsafe.Pointer)(m.table.p) = *(*unsafe.Pointer)(p)
	dst = appendUvarint(dst, uint64(m.table.Len()))
	for m.iter.Reset(m.table.Value); m.iter.Next(); {
		m.key.SetIterKey(&m.iter)
		m.value.SetIterValue(&m.iter)
		if dst, err = f.appendSteps(reserve(dst), s.key.steps, m.key.p, depth); err != nil {
			return nil, inPart("[key]", err)
		}
		if dst, err = f.appendSteps(dst, s.elem.steps, m.value.p, depth); err != nil {
			return nil, inPart("[]", err)
		}
	}
	return dst, nil
}

func (f *freezer) appendUnion(dst []byte, s *shape, p unsafe.Pointer, depth int) ([]byte, error) {
	t := s.union.typeOf(p)
	if t == nil {
		return appendLinkedTag(dst, 0, linkNilInterface), nil
	}
	i := slices.IndexFunc(s.cases, func(c branch) bool { return c.typ == t })
	if i < 0 {
		return nil, fmt.Errorf("%v is not a member of union %v", t, s.typ)
	}
	c := &s.cases[i]
	payload := c.borrow(p)
	if t.Kind() == reflect.Pointer {
		return appendLinkedTag(dst, c.tag, f.link(c.payload, payload)), nil
	}
	defer c.release(payload)
	return f.appendSteps(appendLinkedTag(dst, c.tag, linkInline), c.payload.steps, payload, depth)
}
