package codec

import "slices"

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
