package replica

import "github.com/tidwall/btree"

// boxedMap is a [btree.Map] whose values are stored as interfaces, so that all value types share one instantiation of the tree.
// The compiler generates each instantiation again in every package that uses a replica. Set allocates unless V is a pointer.
type boxedMap[V any] struct{ tree btree.Map[string, any] }

func unbox[V any](boxed any, ok bool) (V, bool) {
	v, _ := boxed.(V)
	return v, ok
}

func (m *boxedMap[V]) Len() int                        { return m.tree.Len() }
func (m *boxedMap[V]) Keys() []string                  { return m.tree.Keys() }
func (m *boxedMap[V]) Get(key string) (V, bool)        { return unbox[V](m.tree.Get(key)) }
func (m *boxedMap[V]) Set(key string, v V) (V, bool)   { return unbox[V](m.tree.Set(key, v)) }
func (m *boxedMap[V]) Delete(key string) (V, bool)     { return unbox[V](m.tree.Delete(key)) }
func (m *boxedMap[V]) Copy() *boxedMap[V]              { return &boxedMap[V]{*m.tree.Copy()} }
func (m *boxedMap[V]) Scan(yield func(string, V) bool) { m.Ascend("", yield) }

func (m *boxedMap[V]) Ascend(from string, yield func(string, V) bool) {
	m.tree.Ascend(from, func(key string, v any) bool { return yield(key, v.(V)) })
}
