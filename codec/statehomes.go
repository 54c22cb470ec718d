package codec

import (
	"cmp"
	"math"
	"slices"
	"strconv"
)

// An object can be a part of another object or of the array of a slice, as is the sentinel of a list or an element that an index
// points to. That container and the path in it are the object's home. A saved state lists the homes, and the slices whose arrays are
// containers, so that a restore can point there again.

// array is the memory of a slice that is not empty. Slices share an array only if they have the same start, length and capacity.
type array struct {
	elem     *shape
	address  uintptr
	len, cap int
}

// frozenSlice is a slice of a frozen state.
type frozenSlice struct {
	array
	offset int // of its encoding in the frozen data
}

// home locates an object in its container.
type home struct {
	container int    // the number of an object, or the number of objects plus an index of homes.arrays
	path      string // see pathTo
}

// homes holds the homes of a frozen state.
type homes struct {
	byObject map[int]home
	arrays   []array       // those that are containers
	slices   map[*byte]int // the indices in arrays, by the first byte of a slice's encoding
}

// extent is the memory of an object or an array.
type extent struct {
	start, end uintptr
	index      int // the number of an object, or the complement of an index of frozen.slices
}

// findHomes returns the homes of all objects that have one. Each container is outermost, so it has no home itself.
func (f *frozen) findHomes() homes {
	h := homes{byObject: map[int]home{}, slices: map[*byte]int{}}
	numbers := map[array]int{}
	variable := f.extentOf(0)
	var outer extent // of the extents so far, the one that ends last
	for _, e := range f.sortedExtents() {
		container := outer
		if variable.start <= e.start && e.end <= variable.end { // the variable stays in place, even if it is a part of an object
			container = variable
		}
		if e.end > outer.end {
			outer = e
		}
		if e.index <= 0 || e.end > container.end {
			continue
		}
		part, offset := f.objects[e.index].shape, e.start-container.start
		if container.index >= 0 {
			if path, ok := f.objects[container.index].shape.pathTo(part, offset); ok {
				h.byObject[e.index] = home{container.index, path}
			}
			continue
		}
		a := f.slices[^container.index].array
		if path, ok := a.elem.pathInArray(part, offset); ok {
			if _, ok := numbers[a]; !ok {
				numbers[a], h.arrays = len(h.arrays), append(h.arrays, a)
			}
			h.byObject[e.index] = home{len(f.objects) + numbers[a], path}
		}
	}
	for _, s := range f.slices {
		if n, ok := numbers[s.array]; ok {
			h.slices[&f.data[s.offset]] = n
		}
	}
	return h
}

func (f *frozen) extentOf(object int) extent {
	o := &f.objects[object]
	return extent{o.address, o.address + o.shape.typ.Size(), object}
}

// sortedExtents returns the extents of the objects and the arrays, each after those that contain it.
func (f *frozen) sortedExtents() []extent {
	if len(f.objects) == 1 {
		return nil
	}
	all := make([]extent, 0, len(f.objects)+len(f.slices))
	for i := range f.objects {
		all = append(all, f.extentOf(i))
	}
	for i, s := range f.slices {
		all = append(all, extent{s.address, s.address + uintptr(s.len)*s.elem.typ.Size(), ^i})
	}
	// Values with the same extent are wrappers of each other, such as a slice and its only element.
	levels := func(e extent) int {
		if e.index < 0 {
			return 1 + f.slices[^e.index].elem.levels()
		}
		return f.objects[e.index].shape.levels()
	}
	// Of several views of the same elements, the owner is an array, or else the slice that has not been clipped.
	capacity := func(e extent) int {
		if e.index < 0 {
			return f.slices[^e.index].cap
		}
		return math.MaxInt
	}
	slices.SortFunc(all, func(a, b extent) int {
		if a.start != b.start {
			return cmp.Compare(a.start, b.start)
		}
		return cmp.Or(cmp.Compare(b.end, a.end), cmp.Compare(levels(b), levels(a)), cmp.Compare(capacity(b), capacity(a)))
	})
	return all
}

// levels returns how deeply structs and arrays are nested in the memory of a value.
func (s *shape) levels() (n int) {
	if isArray(s) {
		return 1 + s.elem.levels()
	}
	for _, f := range s.fields {
		n = max(n, 1+f.shape.levels())
	}
	return n
}

// pathTo returns the names and indices that lead from s to the part at an offset, each followed by a period.
func (s *shape) pathTo(part *shape, offset uintptr) (path string, found bool) {
	if s.typ == part.typ && offset == 0 {
		return "", true
	}
	if isArray(s) {
		return s.elem.pathInArray(part, offset)
	}
	for _, f := range s.fields {
		if offset-f.offset < f.shape.typ.Size() {
			path, found = f.shape.pathTo(part, offset-f.offset)
			return f.name + "." + path, found
		}
	}
	return "", false
}

// pathInArray is like pathTo for an array whose elements have the shape s.
func (s *shape) pathInArray(part *shape, offset uintptr) (path string, found bool) {
	size := s.typ.Size()
	path, found = s.pathTo(part, offset%size)
	return strconv.Itoa(int(offset/size)) + "." + path, found
}
