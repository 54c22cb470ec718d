package codec

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unsafe"
)

// A pointer to a home can precede the container, whose Go type is only known once it has been read. A restore therefore reads
// such a state twice: first with a separate copy of each object, and then into the same containers.

// savedArray identifies an array of a saved state.
type savedArray struct {
	container int // see home.container
	// spare is the capacity beyond the length. Without it, an append would move the elements away from their pointers.
	spare int
}

// arrayKey identifies a restored array.
type arrayKey struct {
	container int
	elem      reflect.Type
}

// maxSpare limits the spare capacity of a restored array, so that a damaged number cannot overflow.
const maxSpare = 1 << 30

// readSlices reads the list of the slices whose arrays are containers.
func (x *restorer) readSlices(r *reader) error {
	for r.remaining() > 0 {
		var object, offset int
		var a savedArray
		if err := r.readInts(&object, &offset, &a.container, &a.spare); err != nil {
			return err
		}
		if object >= len(x.objects) || offset >= len(x.objects[object]) {
			return errLink
		}
		x.slices[&x.objects[object][offset]] = a
	}
	return nil
}

// savedHome is the home of an object.
type savedHome struct {
	object int
	home
}

// readHomes reads the list of homes.
func (x *restorer) readHomes(r *reader) (homes []savedHome, _ error) {
	for r.remaining() > 0 {
		var object, container int
		if err := r.readInts(&object, &container); err != nil {
			return nil, err
		}
		path, err := r.readPrefixed()
		if err != nil {
			return nil, err
		}
		if object >= len(x.objects) {
			return nil, errLink
		}
		homes = append(homes, savedHome{object, home{container, string(path)}})
	}
	return homes, nil
}

func (r *reader) readInts(into ...*int) error {
	for _, p := range into {
		n, err := r.uvarint(math.MaxInt)
		if err != nil {
			return err
		}
		*p = int(n)
	}
	return nil
}

// readSlice reads a slice into its saved array, if it has one.
func (x *restorer) readSlice(r *reader, s *shape, p unsafe.Pointer, depth int) error {
	if r.remaining() == 0 {
		return errTruncated
	}
	a, isContainer := x.slices[&r.buf[r.pos]]
	if !isContainer {
		return r.readSlice(s, p, depth)
	}
	n, err := r.readCount(s.elem.min)
	if err != nil {
		return err
	}
	key := arrayKey{a.container, s.elem.typ}
	v, found := x.arrays[key]
	switch {
	case found && v.Len() != n:
		return errLink
	case found:
		v.Clear()
	default:
		v = reflect.MakeSlice(reflect.SliceOf(s.elem.typ), n, n+min(a.spare, maxSpare))
		x.arrays[key] = v
		x.containers[a.container] = append(x.containers[a.container], container{place{s.elem, v.UnsafePointer()}, n})
	}
	reflect.NewAt(s.typ, p).Elem().Set(v)
	return r.readElems(s.elem, v.UnsafePointer(), n, depth)
}

// container is a restored object, or the first element of a restored array.
type container struct {
	place
	len int // zero for an object
}

// moveHome makes the following reads point to the home of an object. own has the program's shapes by type, because a shape that reads
// another version of the type lacks the fields that the saved state does not use.
func (x *restorer) moveHome(h savedHome, own map[reflect.Type]*shape) error {
	for _, c := range x.containers[h.container] {
		v := place{own[c.shape.typ], c.at}
		if c.len > 0 {
			v.shape = &shape{kind: kArray, elem: v.shape, len: c.len}
		}
		part, err := v.partAt(h.path)
		if err != nil {
			return err
		}
		x.made[h.object].as(part.shape.typ).at = part.at
	}
	return nil
}

// partAt returns the part of a value that a result of pathTo names.
func (v place) partAt(path string) (place, error) {
	for name := range strings.SplitSeq(strings.TrimSuffix(path, "."), ".") {
		i, err := strconv.Atoi(name)
		if isElement := err == nil && isArray(v.shape) && 0 <= i && i < v.shape.len; isElement {
			v = place{v.shape.elem, unsafe.Add(v.at, uintptr(i)*v.shape.elem.typ.Size())}
			continue
		}
		i = slices.IndexFunc(v.shape.fields, func(f field) bool { return f.name == name })
		if i < 0 {
			return v, fmt.Errorf("%w: the snapshot has a pointer to the field %s, which the state lacks", ErrLoss, strings.TrimSuffix(path, "."))
		}
		v = place{v.shape.fields[i].shape, unsafe.Add(v.at, v.shape.fields[i].offset)}
	}
	return v, nil
}

// readAgain moves the objects to their homes, and reads all other objects again, so that their pointers follow.
func (x *restorer) readAgain(homes []savedHome, variable place) error {
	own := map[reflect.Type]*shape{}
	for _, s := range reachable(variable.shape, nil, map[*shape]bool{}) {
		own[s.typ] = s
	}
	for _, h := range homes {
		if h.container < len(x.objects) {
			x.containers[h.container] = nil
		}
	}
	for _, o := range x.found {
		if known, isContainer := x.containers[o.object]; isContainer {
			x.containers[o.object] = append(known, container{place: o.place})
		}
	}
	for _, h := range homes {
		if err := x.moveHome(h, own); err != nil {
			return err
		}
	}
	if err := x.checkMoved(homes); err != nil {
		return err
	}
	for _, o := range x.found {
		if x.hasMoved(o) {
			continue
		}
		own[o.shape.typ].clear(o.at)
		if err := x.readObject(o.object, o.place, maxReadDepth); err != nil {
			return err
		}
	}
	return nil
}

func (x *restorer) hasMoved(o foundObject) bool {
	return x.made[o.object].as(o.shape.typ).at != o.at
}

// checkMoved returns an error if another version of the type has turned all pointers to a home into pointers to a copy.
func (x *restorer) checkMoved(homes []savedHome) error {
	moved, types := make([]bool, len(x.objects)), make([]reflect.Type, len(x.objects))
	for _, o := range x.found {
		moved[o.object], types[o.object] = moved[o.object] || x.hasMoved(o), o.shape.typ
	}
	for _, h := range homes {
		if isCopy := types[h.object] != nil && !moved[h.object]; isCopy {
			return fmt.Errorf("%w: the snapshot has a *%v to the field or element %s, whose type or container has changed; "+
				"keep the earlier types until a command has replaced such pointers", ErrLoss, types[h.object], strings.TrimSuffix(h.path, "."))
		}
	}
	return nil
}
