package codec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unsafe"
)

// An object can be a field of the variable, as is the root of a tree whose nodes point to their parents. A saved state has the path of
// each such object, so that its pointers refer to the field again.

// findHomes returns the paths of the objects that are parts of the variable, by number.
func (f *frozen) findHomes() map[int]string {
	homes, variable := map[int]string{}, f.objects[0]
	for i := 1; i < len(f.objects); i++ {
		if offset := f.objects[i].address - variable.address; offset < variable.shape.typ.Size() {
			if path, ok := variable.shape.pathTo(f.objects[i].shape, offset); ok {
				homes[i] = path
			}
		}
	}
	return homes
}

// pathTo returns the names and indices that lead from s to the part at an offset, each followed by a period.
func (s *shape) pathTo(part *shape, offset uintptr) (path string, found bool) {
	if s == part && offset == 0 {
		return "", true
	}
	if s.kind == kArray || s.kind == kRaw {
		size := s.elem.typ.Size()
		path, found = s.elem.pathTo(part, offset%size)
		return strconv.Itoa(int(offset/size)) + "." + path, found
	}
	for _, f := range s.fields {
		if offset-f.offset < f.shape.typ.Size() {
			path, found = f.shape.pathTo(part, offset-f.offset)
			return f.name + "." + path, found
		}
	}
	return "", false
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
