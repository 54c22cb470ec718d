package collections

import (
	"cmp"
	"slices"

	"github.com/mosaik-go/mosaik"
)

// definition holds the name and options of a collection. It is usually stored in a package variable and can be opened
// on any network:
//
//	var Prices = collections.DefineMap[string, int]("prices", collections.ExpectMembers(3))
//	...
//	prices, err := Prices.Writer(net)
type definition struct {
	name string
	opts []Option
}

func define(name string, opts []Option) definition {
	return definition{name, append(slices.Clip(opts), sharedByRoles)}
}

// MapDef is the declaration of a [Map].
type MapDef[K comparable, V any] struct{ definition }

// DefineMap declares a [Map] with a name and the options for all its handles. Invalid options are reported when the map
// is opened.
func DefineMap[K comparable, V any](name string, opts ...Option) MapDef[K, V] {
	return MapDef[K, V]{define(name, opts)}
}

// Writer is [NewMap].
func (d MapDef[K, V]) Writer(net *mosaik.Network) (*Map[K, V], error) {
	return NewMap[K, V](net, d.name, d.opts...)
}

// Reader is [NewMapReader].
func (d MapDef[K, V]) Reader(net *mosaik.Network) (*MapReader[K, V], error) {
	return NewMapReader[K, V](net, d.name, d.opts...)
}

// Client is [NewMapClient].
func (d MapDef[K, V]) Client(net *mosaik.Network) (*MapClient[K, V], error) {
	return NewMapClient[K, V](net, d.name, d.opts...)
}

// SetDef is the declaration of a [Set].
type SetDef[T comparable] struct{ definition }

// DefineSet declares a [Set]; see [DefineMap].
func DefineSet[T comparable](name string, opts ...Option) SetDef[T] {
	return SetDef[T]{define(name, opts)}
}

// Writer is [NewSet].
func (d SetDef[T]) Writer(net *mosaik.Network) (*Set[T], error) {
	return NewSet[T](net, d.name, d.opts...)
}

// Reader is [NewSetReader].
func (d SetDef[T]) Reader(net *mosaik.Network) (*SetReader[T], error) {
	return NewSetReader[T](net, d.name, d.opts...)
}

// Client is [NewSetClient].
func (d SetDef[T]) Client(net *mosaik.Network) (*SetClient[T], error) {
	return NewSetClient[T](net, d.name, d.opts...)
}

// VecDef is the declaration of a [Vec].
type VecDef[T any] struct{ definition }

// DefineVec declares a [Vec]; see [DefineMap].
func DefineVec[T any](name string, opts ...Option) VecDef[T] {
	return VecDef[T]{define(name, opts)}
}

// Writer is [NewVec].
func (d VecDef[T]) Writer(net *mosaik.Network) (*Vec[T], error) {
	return NewVec[T](net, d.name, d.opts...)
}

// Reader is [NewVecReader].
func (d VecDef[T]) Reader(net *mosaik.Network) (*VecReader[T], error) {
	return NewVecReader[T](net, d.name, d.opts...)
}

// Client is [NewVecClient].
func (d VecDef[T]) Client(net *mosaik.Network) (*VecClient[T], error) {
	return NewVecClient[T](net, d.name, d.opts...)
}

// CellDef is the declaration of a [Cell].
type CellDef[T any] struct{ definition }

// DefineCell declares a [Cell]; see [DefineMap].
func DefineCell[T any](name string, opts ...Option) CellDef[T] {
	return CellDef[T]{define(name, opts)}
}

// Writer is [NewCell].
func (d CellDef[T]) Writer(net *mosaik.Network) (*Cell[T], error) {
	return NewCell[T](net, d.name, d.opts...)
}

// Reader is [NewCellReader].
func (d CellDef[T]) Reader(net *mosaik.Network) (*CellReader[T], error) {
	return NewCellReader[T](net, d.name, d.opts...)
}

// Client is [NewCellClient].
func (d CellDef[T]) Client(net *mosaik.Network) (*CellClient[T], error) {
	return NewCellClient[T](net, d.name, d.opts...)
}

// OnceDef is the declaration of a [Once].
type OnceDef[T any] struct{ definition }

// DefineOnce declares a [Once]; see [DefineMap].
func DefineOnce[T any](name string, opts ...Option) OnceDef[T] {
	return OnceDef[T]{define(name, opts)}
}

// Writer is [NewOnce].
func (d OnceDef[T]) Writer(net *mosaik.Network) (*Once[T], error) {
	return NewOnce[T](net, d.name, d.opts...)
}

// Reader is [NewOnceReader].
func (d OnceDef[T]) Reader(net *mosaik.Network) (*OnceReader[T], error) {
	return NewOnceReader[T](net, d.name, d.opts...)
}

// Client is [NewOnceClient].
func (d OnceDef[T]) Client(net *mosaik.Network) (*OnceClient[T], error) {
	return NewOnceClient[T](net, d.name, d.opts...)
}

// PriorityQueueDef is the declaration of a [PriorityQueue].
type PriorityQueueDef[P cmp.Ordered, K comparable, V any] struct{ definition }

// DefinePriorityQueue declares a [PriorityQueue]; see [DefineMap].
func DefinePriorityQueue[P cmp.Ordered, K comparable, V any](name string, opts ...Option) PriorityQueueDef[P, K, V] {
	return PriorityQueueDef[P, K, V]{define(name, opts)}
}

// Writer is [NewPriorityQueue].
func (d PriorityQueueDef[P, K, V]) Writer(net *mosaik.Network) (*PriorityQueue[P, K, V], error) {
	return NewPriorityQueue[P, K, V](net, d.name, d.opts...)
}

// Reader is [NewPriorityQueueReader].
func (d PriorityQueueDef[P, K, V]) Reader(net *mosaik.Network) (*PriorityQueueReader[P, K, V], error) {
	return NewPriorityQueueReader[P, K, V](net, d.name, d.opts...)
}

// Client is [NewPriorityQueueClient].
func (d PriorityQueueDef[P, K, V]) Client(net *mosaik.Network) (*PriorityQueueClient[P, K, V], error) {
	return NewPriorityQueueClient[P, K, V](net, d.name, d.opts...)
}
