package replica

import (
	"encoding/binary"
	"slices"
	"strings"
)

// packed is a table row packed into one string, which takes half the memory of separate fields:
//
//	uvarint  length of the key
//	         key
//	uvarint  Value.Type shifted left by one; the lowest bit is set if the row expires
//	8 bytes  expiry, if the row expires
//	         value
//
// Rows of queues also start with the key; see queueItem.pack. A packed row is never empty. The formats are used only in
// memory.
type packed string

// cell is the value and expiry of a row.
type cell struct {
	Value
	expires int64 // Unix nanoseconds; zero means never
}

func pack(key string, c cell) packed {
	var scratch [2*binary.MaxVarintLen64 + 8]byte
	head := binary.AppendUvarint(scratch[:0], uint64(len(key)))
	n, typ := len(head), uint64(c.Type)<<1
	if c.expires != 0 {
		typ |= 1
	}
	head = binary.AppendUvarint(head, typ)
	if c.expires != 0 {
		head = binary.BigEndian.AppendUint64(head, uint64(c.expires))
	}
	var b strings.Builder
	b.Grow(len(head) + len(key) + len(c.Data))
	b.Write(head[:n])
	b.WriteString(key)
	b.Write(head[n:])
	b.WriteString(c.Data)
	return packed(b.String())
}

// uvarint reads a leading uvarint and returns it with the remaining bytes.
func (p packed) uvarint() (x uint64, rest packed) {
	for i := 0; ; i++ {
		x |= uint64(p[i]&0x7f) << (7 * i)
		if p[i] < 0x80 {
			return x, p[i+1:]
		}
	}
}

// key returns the key, which shares the memory of the row.
func (p packed) key() string {
	if n := int(p[0]); n < 0x80 { // the common case, and the hot path of searches
		return string(p[1 : 1+n])
	}
	n, rest := p.uvarint()
	return string(rest[:n])
}

// parts returns the key and the cell, which share the memory of the row.
func (p packed) parts() (key string, c cell) {
	n, rest := p.uvarint()
	typ, after := rest[n:].uvarint()
	if typ&1 != 0 {
		for i := range 8 {
			c.expires = c.expires<<8 | int64(after[i])
		}
		after = after[8:]
	}
	c.Value = Value{string(after), uint16(typ >> 1)}
	return string(rest[:n]), c
}

// tree holds rows in key order. It is a copy-on-write B+-tree, like list.List. The zero value is empty. It must not be
// modified concurrently with other calls.
type tree struct {
	root  *node // nil if there are no rows
	owner *owner
	len   int
	// keyBytes is the total length of the keys by which the rows are sorted.
	keyBytes int64
	// byOrderKey is set if the tree holds the rows of a queue and sorts them by order key.
	byOrderKey bool
}

// keyOf returns the key by which the tree sorts a row.
func (t *tree) keyOf(row packed) string {
	if t.byOrderKey {
		return row.orderKey()
	}
	return row.key()
}

// owner identifies the tree that may modify a node. Other trees copy the node first.
type owner struct{ _ byte }

// node is a leaf with rows or an inner node with children. Only a leaf that is the root may be empty.
type node struct {
	owner *owner
	rows  []packed
	// keys holds the separators of an inner node. keys[i] is at most the lowest key of child i, and is above all keys
	// of the preceding children. keys[0] is not used for searching.
	keys     []string
	children []*node
	// heads has an entry for each row of a leaf, or for each of keys[1:].
	heads heads
}

const (
	maxLeafSize = 64          // maximum number of rows in a leaf
	maxChildren = maxLeafSize // maximum number of children of an inner node
)

// rowKeys returns the keys of a leaf, for its heads.
func (t *tree) rowKeys(n *node) func(int) string {
	return func(i int) string { return t.keyOf(n.rows[i]) }
}

// searchKey returns the keys of an inner node, for its heads.
func (n *node) searchKey(i int) string { return n.keys[i+1] }

// resetHeads computes the heads of the nodes from their keys.
func (t *tree) resetHeads(nodes ...*node) {
	for _, n := range nodes {
		if n.children == nil {
			n.heads.reset(len(n.rows), t.rowKeys(n))
		} else {
			n.heads.reset(len(n.keys)-1, n.searchKey)
		}
	}
}

// find returns the index of the first row in a leaf whose key is at least key, and whether the keys are equal.
func (t *tree) find(n *node, key string) (int, bool) { return n.heads.search(key, t.rowKeys(n)) }

// child returns the index of the child whose range contains key.
func (n *node) child(key string) int {
	i, found := n.heads.search(key, n.searchKey)
	if found {
		i++
	}
	return i
}

// get returns the row with a key, or an empty string if the key is missing.
func (t *tree) get(key string) packed {
	n := t.root
	if n == nil {
		return ""
	}
	for n.children != nil {
		n = n.children[n.child(key)]
	}
	if i, found := t.find(n, key); found {
		return n.rows[i]
	}
	return ""
}

// ascend calls yield for the rows from a key on, until it returns false.
func (t *tree) ascend(from string, yield func(packed) bool) {
	if t.root != nil {
		t.ascendNode(t.root, from, yield)
	}
}

func (t *tree) ascendNode(n *node, from string, yield func(packed) bool) bool {
	if n.children == nil {
		i, _ := t.find(n, from)
		for _, p := range n.rows[i:] {
			if !yield(p) {
				return false
			}
		}
		return true
	}
	for _, child := range n.children[n.child(from):] {
		if !t.ascendNode(child, from, yield) {
			return false
		}
	}
	return true
}

// first returns the first row whose key is at least from, or an empty string if there is none.
func (t *tree) first(from string) (first packed) {
	t.ascend(from, func(row packed) bool {
		first = row
		return false
	})
	return first
}

// last returns the last row whose key is less than *below, or the last of all rows if below is nil. It returns an empty
// string if there is none.
func (t *tree) last(below *string) packed {
	if t.root == nil {
		return ""
	}
	return t.lastIn(t.root, below)
}

func (t *tree) lastIn(n *node, below *string) packed {
	if n.children == nil {
		end := len(n.rows)
		if below != nil {
			end, _ = t.find(n, *below)
		}
		if end == 0 {
			return ""
		}
		return n.rows[end-1]
	}
	i := len(n.children) - 1
	if below != nil {
		i = n.child(*below)
	}
	for ; i >= 0; i-- {
		if row := t.lastIn(n.children[i], below); row != "" {
			return row
		}
	}
	return ""
}

// copy returns an independent copy, which may be read concurrently with changes of its origin.
func (t *tree) copy() tree {
	t.owner = new(owner)
	return tree{root: t.root, owner: new(owner), len: t.len, keyBytes: t.keyBytes, byOrderKey: t.byOrderKey}
}

// owned returns n, or a copy of it if the tree may not modify n.
func (t *tree) owned(n *node) *node {
	if t.owner == nil {
		t.owner = new(owner)
	}
	switch {
	case n == nil:
		return &node{owner: t.owner}
	case n.owner == t.owner:
		return n
	case n.children == nil && len(n.rows) < maxLeafSize/2:
		return &node{owner: t.owner, rows: append(make([]packed, 0, len(n.rows)+8), n.rows...), heads: n.heads}
	case n.children == nil:
		leaf := t.newLeaf(n.rows...)
		leaf.heads = n.heads
		return leaf
	default:
		size := min(len(n.children)+8, maxChildren+1)
		keys, children := append(make([]string, 0, size), n.keys...), append(make([]*node, 0, size), n.children...)
		return &node{owner: t.owner, keys: keys, children: children, heads: n.heads}
	}
}

// newLeaf returns a leaf without heads that has the capacity for maxLeafSize rows. The node and its rows share one allocation,
// which saves a TLB miss in each search.
func (t *tree) newLeaf(rows ...packed) *node {
	leaf := new(struct {
		node
		storage [maxLeafSize]packed
	})
	leaf.owner, leaf.rows = t.owner, append(leaf.storage[:0], rows...)
	return &leaf.node
}

// set adds or replaces the row with a key. It returns the previous row, or an empty string if the key was missing.
func (t *tree) set(key string, row packed) (old packed) {
	t.root = t.owned(t.root)
	old, sibling := t.insert(t.root, key, row)
	if sibling != nil {
		t.root = &node{owner: t.owner, keys: []string{"", t.separator(sibling)}, children: []*node{t.root, sibling}}
		t.resetHeads(t.root)
	}
	if old == "" {
		t.len++
		t.keyBytes += int64(len(key))
	}
	return old
}

// insert implements set for a node that the tree owns. If the node was split, it returns the new right sibling.
func (t *tree) insert(n *node, key string, row packed) (old packed, sibling *node) {
	if n.children == nil {
		return t.insertRow(n, key, row)
	}
	at := n.child(key)
	n.children[at] = t.owned(n.children[at])
	old, sibling = t.insert(n.children[at], key, row)
	if sibling == nil {
		return old, nil
	}
	n.keys, n.children = slices.Insert(n.keys, at+1, t.separator(sibling)), slices.Insert(n.children, at+1, sibling)
	if len(n.children) <= maxChildren {
		n.heads.insert(at, n.searchKey)
		return old, nil
	}
	half := len(n.children) / 2
	sibling = &node{owner: t.owner}
	sibling.keys, n.keys = splitSlice(n.keys, half)
	sibling.children, n.children = splitSlice(n.children, half)
	t.resetHeads(n, sibling)
	return old, sibling
}

func (t *tree) insertRow(n *node, key string, row packed) (old packed, sibling *node) {
	i, found := t.find(n, key)
	if found {
		old, n.rows[i] = n.rows[i], row
		return old, nil
	}
	if len(n.rows) < maxLeafSize {
		n.rows = slices.Insert(n.rows, i, row)
		n.heads.insert(i, t.rowKeys(n))
		return "", nil
	}
	if i == maxLeafSize { // do not split at the end, so that ascending inserts fill the leaves
		sibling = t.newLeaf(row)
		t.resetHeads(sibling)
		return "", sibling
	}
	sibling = t.newLeaf(n.rows[maxLeafSize/2:]...)
	n.rows = slices.Delete(n.rows, maxLeafSize/2, maxLeafSize)
	if i <= maxLeafSize/2 {
		n.rows = slices.Insert(n.rows, i, row)
	} else {
		sibling.rows = slices.Insert(sibling.rows, i-maxLeafSize/2, row)
	}
	t.resetHeads(n, sibling)
	return "", sibling
}

// splitSlice splits s at an index. The second part is copied to a new slice with the capacity of an inner node.
func splitSlice[T any](s []T, at int) (second, first []T) {
	second = append(make([]T, 0, maxChildren+1), s[at:]...)
	clear(s[at:])
	return second, s[:at]
}

// separator returns the key that represents n in its parent.
func (t *tree) separator(n *node) string {
	if n.children == nil {
		return strings.Clone(t.keyOf(n.rows[0])) // the clone does not keep the value alive
	}
	return n.keys[0]
}

// remove removes the row with a key and returns it. It returns an empty string if the key is missing.
func (t *tree) remove(key string) (old packed) {
	if t.get(key) == "" {
		return ""
	}
	t.root = t.owned(t.root)
	old = t.delete(t.root, key)
	t.len--
	t.keyBytes -= int64(len(key))
	for len(t.root.children) == 1 {
		t.root = t.root.children[0]
	}
	if t.len == 0 {
		t.root = nil
	}
	return old
}

// delete removes an existing row from a node that the tree owns.
func (t *tree) delete(n *node, key string) (old packed) {
	if n.children == nil {
		i, _ := t.find(n, key)
		old = n.rows[i]
		n.rows = slices.Delete(n.rows, i, i+1)
		n.heads.delete(i)
		return old
	}
	at := n.child(key)
	n.children[at] = t.owned(n.children[at])
	old = t.delete(n.children[at], key)
	t.merge(n, at)
	return old
}

// merge removes an empty child, and merges a small child with a sibling if together they fill at most half a node.
func (t *tree) merge(n *node, at int) {
	child := n.children[at]
	switch size := len(child.rows) + len(child.children); {
	case size == 0:
		n.deleteChild(at)
		return
	case size > maxLeafSize/4 || len(n.children) == 1:
		return
	}
	if at == len(n.children)-1 {
		at--
	}
	a, b := n.children[at], n.children[at+1]
	if len(a.rows)+len(b.rows) > maxLeafSize/2 || len(a.children)+len(b.children) > maxChildren/2 {
		return
	}
	a = t.owned(a)
	a.rows = append(a.rows, b.rows...)
	if b.children != nil {
		a.keys = append(append(a.keys, n.keys[at+1]), b.keys[1:]...)
		a.children = append(a.children, b.children...)
	}
	t.resetHeads(a)
	n.children[at] = a
	n.deleteChild(at + 1)
}

// deleteChild removes a child and its separator from an inner node.
func (n *node) deleteChild(i int) {
	n.keys, n.children = slices.Delete(n.keys, i, i+1), slices.Delete(n.children, i, i+1)
	if len(n.children) > 0 {
		n.heads.delete(max(i-1, 0))
	}
}
