package codec

import (
	"cmp"
	"fmt"
	"slices"
)

// sortObjects returns the objects that lead to no cycle, each after its targets, and all others.
func (f *frozen) sortObjects() (finite, infinite []uint32) {
	type visit struct {
		object  uint32
		targets []uint32 // those that are not visited yet
	}
	seen, isFinite := make([]bool, len(f.objects)), make([]bool, len(f.objects))
	enter := func(object uint32) visit {
		seen[object] = true
		_, targets := f.object(int(object))
		return visit{object, targets}
	}
	for path := []visit{enter(0)}; len(path) > 0; {
		v := &path[len(path)-1]
		if len(v.targets) > 0 {
			next := v.targets[0]
			v.targets = v.targets[1:]
			if !seen[next] {
				path = append(path, enter(next))
			}
			continue
		}
		// A target that is still on the path closes a cycle, and is not marked as finite.
		_, targets := f.object(int(v.object))
		if slices.ContainsFunc(targets, func(t uint32) bool { return !isFinite[t] }) {
			infinite = append(infinite, v.object)
		} else {
			finite, isFinite[v.object] = append(finite, v.object), true
		}
		path = path[:len(path)-1]
	}
	return finite, infinite
}

// extent is the memory of an object or of the elements of a slice.
type extent struct {
	start, size uintptr
	object      *shape // nil for a slice
}

// checkCycles returns an error if a pointer that leads to a cycle points into a slice or into another object than the variable, as to
// the sentinel of a list. A restore would separate the two, and a loop would never reach the sentinel. Only an object that leads to a
// cycle can contain such a value.
func (f *frozen) checkCycles() error {
	_, infinite := f.sortObjects()
	if len(infinite) == 0 {
		return nil
	}
	all, homes := slices.Clone(f.arrays), f.findHomes()
	for _, i := range infinite {
		if o := &f.objects[i]; homes[int(i)] == "" {
			all = append(all, extent{o.address, o.shape.typ.Size(), o.shape})
		}
	}
	// A value follows those that contain it. The sort is stable, so an only element follows its slice.
	slices.SortStableFunc(all, func(a, b extent) int { return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(b.size, a.size)) })
	var end uintptr
	for _, e := range all {
		if e.object != nil && e.start < end {
			return fmt.Errorf("a cycle of pointers includes a %v that is a field or an element of another value; "+
				"let that value hold a *%[1]v instead", e.object.typ)
		}
		end = max(end, e.start+e.size)
	}
	return nil
}
