package metastore

import (
	"slices"

	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
)

// Replica is a collection of any kind that this node replicates.
type Replica = jsoncollection.Handle

// kind describes a kind of collection that can be created at run time.
type kind struct {
	name string
	// open opens a replica without declaring types.
	open                   jsoncollection.Opener
	isLock, isLog, bounded bool
}

var kinds = []*kind{
	{name: "map", open: jsoncollection.Maps.Replica},
	{name: "set", open: jsoncollection.Sets.Replica},
	{name: "vec", open: jsoncollection.Vecs.Replica, bounded: true},
	{name: "cell", open: jsoncollection.Cells.Replica},
	{name: "once", open: jsoncollection.Onces.Replica},
	{name: "queue", open: jsoncollection.Queues.Replica, bounded: true},
	{name: "log", open: jsoncollection.Logs.Replica, isLog: true},
	{name: "lock", open: jsoncollection.Locks.Replica, isLock: true},
	{name: "keyedlock", open: jsoncollection.KeyedLocks.Replica, isLock: true},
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
