// Package list implements a list that can be copied in constant time. It is a B+-tree that counts the
// elements below each node and copies shared nodes on write (Bayer and McCreight, "Organization and
// maintenance of large ordered indexes", 1972).
package list

import (
	"iter"
	"slices"
)

const (
	leafMost  = 64 // maximum number of elements in a leaf
	innerMost = 32 // maximum number of children of an inner node
)

// List is a list of elements. The zero value is empty. A list must not be modified concurrently with other
// calls. A Snapshot is independent of its origin and may be read concurrently with it. Positions out of range
// panic, as for slices.
type List[T any] struct {
	root *node[T]
	own  *owner
}

// owner identifies the list that may modify a node. Other lists copy the node first.
type owner struct{ _ byte }

// node is a leaf with elements or an inner node with children. Only the root may be empty.
type node[T any] struct {
	own   *owner
	size  int // number of elements in the node and below it
	elems []T
	kids  []*node[T]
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
	l.own = new(owner)
	return &List[T]{root: l.root, own: new(owner)}
}

// find returns the child that holds position i, and the position within that child. A position at the end of
// the node belongs to the last child.
func (n *node[T]) find(i int) (kid, within int) {
	for last := len(n.kids) - 1; kid < last && i >= n.kids[kid].size; kid++ {
		i -= n.kids[kid].size
	}
	return kid, i
}

// Get returns the element at a position.
func (l *List[T]) Get(i int) T {
	n := l.root
	for n.kids != nil {
		var kid int
		kid, i = n.find(i)
		n = n.kids[kid]
	}
	return n.elems[i]
}

// owned returns n, or a copy of it if the list may not modify n.
func (l *List[T]) owned(n *node[T]) *node[T] {
	if l.own == nil {
		l.own = new(owner)
	}
	switch {
	case n == nil:
		return &node[T]{own: l.own}
	case n.own == l.own:
		return n
	case n.kids == nil:
		return &node[T]{own: l.own, size: n.size, elems: append(make([]T, 0, min(len(n.elems)+8, leafMost)), n.elems...)}
	default:
		return &node[T]{own: l.own, size: n.size, kids: append(make([]*node[T], 0, min(len(n.kids)+4, innerMost)), n.kids...)}
	}
}

// Set replaces the element at a position and returns the previous one.
func (l *List[T]) Set(i int, v T) (old T) {
	l.root = l.owned(l.root)
	n := l.root
	for n.kids != nil {
		var kid int
		kid, i = n.find(i)
		n.kids[kid] = l.owned(n.kids[kid])
		n = n.kids[kid]
	}
	old, n.elems[i] = n.elems[i], v
	return old
}

// Insert inserts an element at a position, which may be the end, and moves the following elements up by one.
func (l *List[T]) Insert(i int, v T) {
	l.root = l.owned(l.root)
	if more := l.insert(l.root, i, v); more != nil {
		l.root = &node[T]{own: l.own, size: l.root.size + more.size, kids: []*node[T]{l.root, more}}
	}
}

// insert inserts an element into a node that the list owns. If the node was split, it returns the new right sibling.
func (l *List[T]) insert(n *node[T], i int, v T) *node[T] {
	if n.kids == nil {
		if len(n.elems) < leafMost {
			n.elems = slices.Insert(n.elems, i, v)
			n.size++
			return nil
		}
		switch i { // do not split at the ends, so that a list that grows there has full leaves
		case leafMost:
			return &node[T]{own: l.own, size: 1, elems: append(make([]T, 0, 8), v)}
		case 0:
			more := &node[T]{own: l.own, size: n.size, elems: n.elems}
			n.elems, n.size = append(make([]T, 0, 8), v), 1
			return more
		}
		more := l.split(n)
		if i <= n.size {
			l.insert(n, i, v)
		} else {
			l.insert(more, i-n.size, v)
		}
		return more
	}
	kid, within := n.find(i)
	n.kids[kid] = l.owned(n.kids[kid])
	n.size++
	more := l.insert(n.kids[kid], within, v)
	if more == nil {
		return nil
	}
	n.kids = slices.Insert(n.kids, kid+1, more)
	if len(n.kids) <= innerMost {
		return nil
	}
	return l.split(n)
}

// split moves the second half of a node to a new node and returns that node.
func (l *List[T]) split(n *node[T]) *node[T] {
	more := &node[T]{own: l.own}
	if n.kids == nil {
		half := len(n.elems) / 2
		more.elems = append(make([]T, 0, leafMost), n.elems[half:]...)
		clear(n.elems[half:])
		n.elems = n.elems[:half]
		more.size = len(more.elems)
	} else {
		half := len(n.kids) / 2
		more.kids = append(make([]*node[T], 0, innerMost+1), n.kids[half:]...)
		clear(n.kids[half:])
		n.kids = n.kids[:half]
		for _, k := range more.kids {
			more.size += k.size
		}
	}
	n.size -= more.size
	return more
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
	for len(l.root.kids) == 1 {
		l.root = l.root.kids[0]
	}
	if l.root.size == 0 {
		l.root = nil
	}
}

func (l *List[T]) remove(n *node[T], i int) (old T) {
	n.size--
	if n.kids == nil {
		old = n.elems[i]
		n.elems = slices.Delete(n.elems, i, i+1)
		return old
	}
	kid, within := n.find(i)
	n.kids[kid] = l.owned(n.kids[kid])
	old = l.remove(n.kids[kid], within)
	l.merge(n, kid)
	return old
}

// merge removes an empty child, and merges a small child with a sibling if both fit into one node.
func (l *List[T]) merge(n *node[T], kid int) {
	k := n.kids[kid]
	if k.size == 0 {
		n.kids = slices.Delete(n.kids, kid, kid+1)
		return
	}
	if len(k.elems) > leafMost/4 || len(k.kids) > innerMost/4 {
		return
	}
	if kid == len(n.kids)-1 {
		kid--
	}
	if kid < 0 {
		return
	}
	a, b := n.kids[kid], n.kids[kid+1]
	if len(a.elems)+len(b.elems) > leafMost || len(a.kids)+len(b.kids) > innerMost {
		return
	}
	a = l.owned(a)
	a.elems, a.kids, a.size = append(a.elems, b.elems...), append(a.kids, b.kids...), a.size+b.size
	n.kids[kid] = a
	n.kids = slices.Delete(n.kids, kid+1, kid+2)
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
		if at.kids == nil {
			clear(at.elems[n:])
			at.elems = at.elems[:n]
			break
		}
		last := len(at.kids) - 1
		for ; drop >= at.kids[last].size; last-- {
			drop -= at.kids[last].size
		}
		clear(at.kids[last+1:])
		at.kids = at.kids[:last+1]
		if drop == 0 {
			break
		}
		at.kids[last] = l.owned(at.kids[last])
		at = at.kids[last]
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
	for _, k := range n.kids {
		if !k.each(yield) {
			return false
		}
	}
	return true
}
