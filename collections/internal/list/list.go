// Package list implements a list that can be copied in constant time. It is a B+-tree that counts the
// elements below each node and copies shared nodes on write (Bayer and McCreight, "Organization and
// maintenance of large ordered indexes", 1972).
package list

import (
	"iter"
	"slices"
)

const (
	maxLeafSize = 64 // maximum number of elements in a leaf
	maxChildren = 32 // maximum number of children of an inner node
)

// List is a list of elements. The zero value is empty. A list must not be modified concurrently with other
// calls. A Snapshot is independent of its origin and may be read concurrently with it. Positions out of range
// panic, as for slices.
type List[T any] struct {
	root  *node[T]
	owner *owner
}

// owner identifies the list that may modify a node. Other lists copy the node first.
type owner struct{ _ byte }

// node is a leaf with elements or an inner node with children. Only the root may be empty.
type node[T any] struct {
	owner    *owner
	size     int // number of elements in the node and below it
	elems    []T
	children []*node[T]
}

// Len returns the number of elements.
func (l *List[T]) Len() int {
	if l.root == nil {
		return 0
	}
	return l.root.size
}

// Snapshot returns a copy of the list, in constant time.
func (l *List[T]) Snapshot() *List[T] {
	l.owner = new(owner)
	return &List[T]{root: l.root, owner: new(owner)}
}

// find returns the child that holds position i, and the position within that child. A position at the end of
// the node belongs to the last child.
func (n *node[T]) find(i int) (child, within int) {
	for last := len(n.children) - 1; child < last && i >= n.children[child].size; child++ {
		i -= n.children[child].size
	}
	return child, i
}

// Get returns the element at a position.
func (l *List[T]) Get(i int) T {
	n := l.root
	for n.children != nil {
		var child int
		child, i = n.find(i)
		n = n.children[child]
	}
	return n.elems[i]
}

// owned returns n, or a copy of it if the list may not modify n.
func (l *List[T]) owned(n *node[T]) *node[T] {
	if l.owner == nil {
		l.owner = new(owner)
	}
	switch {
	case n == nil:
		return &node[T]{owner: l.owner}
	case n.owner == l.owner:
		return n
	case n.children == nil:
		return &node[T]{owner: l.owner, size: n.size, elems: append(make([]T, 0, min(len(n.elems)+8, maxLeafSize)), n.elems...)}
	default:
		return &node[T]{owner: l.owner, size: n.size, children: append(make([]*node[T], 0, min(len(n.children)+4, maxChildren)), n.children...)}
	}
}

// Set replaces the element at a position and returns the previous one.
func (l *List[T]) Set(i int, v T) (old T) {
	l.root = l.owned(l.root)
	n := l.root
	for n.children != nil {
		var child int
		child, i = n.find(i)
		n.children[child] = l.owned(n.children[child])
		n = n.children[child]
	}
	old, n.elems[i] = n.elems[i], v
	return old
}

// Insert inserts an element at a position, which may be the end, and moves the following elements up by one.
func (l *List[T]) Insert(i int, v T) {
	l.root = l.owned(l.root)
	if sibling := l.insert(l.root, i, v); sibling != nil {
		l.root = &node[T]{owner: l.owner, size: l.root.size + sibling.size, children: []*node[T]{l.root, sibling}}
	}
}

// insert inserts an element into a node that the list owns. If the node was split, it returns the new right sibling.
func (l *List[T]) insert(n *node[T], i int, v T) *node[T] {
	if n.children == nil {
		if len(n.elems) < maxLeafSize {
			n.elems = slices.Insert(n.elems, i, v)
			n.size++
			return nil
		}
		switch i { // do not split at the ends, so that a list that grows there has full leaves
		case maxLeafSize:
			return &node[T]{owner: l.owner, size: 1, elems: append(make([]T, 0, 8), v)}
		case 0:
			sibling := &node[T]{owner: l.owner, size: n.size, elems: n.elems}
			n.elems, n.size = append(make([]T, 0, 8), v), 1
			return sibling
		}
		sibling := l.split(n)
		if i <= n.size {
			l.insert(n, i, v)
		} else {
			l.insert(sibling, i-n.size, v)
		}
		return sibling
	}
	child, within := n.find(i)
	n.children[child] = l.owned(n.children[child])
	n.size++
	sibling := l.insert(n.children[child], within, v)
	if sibling == nil {
		return nil
	}
	n.children = slices.Insert(n.children, child+1, sibling)
	if len(n.children) <= maxChildren {
		return nil
	}
	return l.split(n)
}

// split moves the second half of a node to a new node and returns that node.
func (l *List[T]) split(n *node[T]) *node[T] {
	sibling := &node[T]{owner: l.owner}
	if n.children == nil {
		half := len(n.elems) / 2
		sibling.elems = append(make([]T, 0, maxLeafSize), n.elems[half:]...)
		clear(n.elems[half:])
		n.elems = n.elems[:half]
		sibling.size = len(sibling.elems)
	} else {
		half := len(n.children) / 2
		sibling.children = append(make([]*node[T], 0, maxChildren+1), n.children[half:]...)
		clear(n.children[half:])
		n.children = n.children[:half]
		for _, k := range sibling.children {
			sibling.size += k.size
		}
	}
	n.size -= sibling.size
	return sibling
}

// Remove removes the element at a position and returns it. The following elements move down by one.
func (l *List[T]) Remove(i int) T {
	l.root = l.owned(l.root)
	old := l.remove(l.root, i)
	l.trim()
	return old
}

// trim removes roots with a single child, and an empty root.
func (l *List[T]) trim() {
	for len(l.root.children) == 1 {
		l.root = l.root.children[0]
	}
	if l.root.size == 0 {
		l.root = nil
	}
}

func (l *List[T]) remove(n *node[T], i int) (old T) {
	n.size--
	if n.children == nil {
		old = n.elems[i]
		n.elems = slices.Delete(n.elems, i, i+1)
		return old
	}
	child, within := n.find(i)
	n.children[child] = l.owned(n.children[child])
	old = l.remove(n.children[child], within)
	l.merge(n, child)
	return old
}

// merge removes an empty child, and merges a small child with a sibling if both fit into one node.
func (l *List[T]) merge(n *node[T], child int) {
	k := n.children[child]
	if k.size == 0 {
		n.children = slices.Delete(n.children, child, child+1)
		return
	}
	if len(k.elems) > maxLeafSize/4 || len(k.children) > maxChildren/4 {
		return
	}
	if child == len(n.children)-1 {
		child--
	}
	if child < 0 {
		return
	}
	a, b := n.children[child], n.children[child+1]
	if len(a.elems)+len(b.elems) > maxLeafSize || len(a.children)+len(b.children) > maxChildren {
		return
	}
	a = l.owned(a)
	a.elems = append(a.elems, b.elems...)
	a.children = append(a.children, b.children...)
	a.size += b.size
	n.children[child] = a
	n.children = slices.Delete(n.children, child+1, child+2)
}

// Truncate removes all elements from position n on.
func (l *List[T]) Truncate(n int) {
	if n >= l.Len() {
		return
	}
	if n == 0 {
		l.root = nil
		return
	}
	l.root = l.owned(l.root)
	for at := l.root; ; {
		drop := at.size - n
		at.size = n
		if at.children == nil {
			clear(at.elems[n:])
			at.elems = at.elems[:n]
			break
		}
		last := len(at.children) - 1
		for ; drop >= at.children[last].size; last-- {
			drop -= at.children[last].size
		}
		clear(at.children[last+1:])
		at.children = at.children[:last+1]
		if drop == 0 {
			break
		}
		at.children[last] = l.owned(at.children[last])
		at = at.children[last]
		n = at.size - drop
	}
	l.trim()
}

// All returns the positions and elements in order. The list must not be modified during the loop; use a
// Snapshot.
func (l *List[T]) All() iter.Seq2[int, T] {
	return func(yield func(int, T) bool) {
		if l.root != nil {
			i := 0
			l.root.each(func(v T) bool {
				i++
				return yield(i-1, v)
			})
		}
	}
}

func (n *node[T]) each(yield func(T) bool) bool {
	for _, v := range n.elems {
		if !yield(v) {
			return false
		}
	}
	for _, k := range n.children {
		if !k.each(yield) {
			return false
		}
	}
	return true
}
