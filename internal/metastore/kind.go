package metastore

import (
	"slices"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
)

// Replica is a collection of any kind that this node replicates.
type Replica interface {
	When() *collections.When
	Status() collections.Status
	Close() error
}

type opener func(*mosaik.Network, string, ...collections.Option) (Replica, error)

// kind describes a kind of collection that can be created at run time.
type kind struct {
	name string
	// open opens a replica without declaring types, and openJSON opens one that declares JSON values. openJSON is nil
	// for locks.
	open, openJSON         opener
	isLock, isLog, bounded bool
}

type text = collections.JSON

var kinds = []*kind{
	{name: "map", open: openerOf(collections.NewMap[text, text]), openJSON: openerOf(collections.NewMap[string, any])},
	{name: "set", open: openerOf(collections.NewSet[text]), openJSON: openerOf(collections.NewSet[string])},
	{name: "vec", open: openerOf(collections.NewVec[text]), openJSON: openerOf(collections.NewVec[any]), bounded: true},
	{name: "cell", open: openerOf(collections.NewCell[text]), openJSON: openerOf(collections.NewCell[any])},
	{name: "once", open: openerOf(collections.NewOnce[text]), openJSON: openerOf(collections.NewOnce[any])},
	{name: "queue", open: openerOf(collections.NewPriorityQueue[text, text, text]), openJSON: openerOf(collections.NewPriorityQueue[int, string, any]), bounded: true},
	{name: "log", open: openerOf(collections.NewLog[text]), openJSON: openerOf(collections.NewLog[any]), isLog: true},
	{name: "lock", open: openerOf(collections.NewLock), isLock: true},
	{name: "keyedlock", open: openerOf(collections.NewKeyedLock), isLock: true},
}

func openerOf[R Replica](open func(*mosaik.Network, string, ...collections.Option) (R, error)) opener {
	return func(net *mosaik.Network, name string, opts ...collections.Option) (Replica, error) {
		r, err := open(net, name, opts...)
		if err != nil {
			return nil, err // not r, which would be a non-nil interface
		}
		return r, nil
	}
}

// kindOf returns the kind with a name, or nil.
func kindOf(name string) *kind {
	if i := slices.IndexFunc(kinds, func(k *kind) bool { return k.name == name }); i >= 0 {
		return kinds[i]
	}
	return nil
}

// KindNames returns the kinds of collections that can be created at run time.
func KindNames() (names []string) {
	for _, k := range kinds {
		names = append(names, k.name)
	}
	return names
}
