package web

import (
	"context"
	"iter"
	"slices"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/jsoncollection"
)

// Short names for the types of package jsoncollection.
type (
	handle    = jsoncollection.Handle
	jsonMap   = jsoncollection.Map
	jsonSet   = jsoncollection.Set
	jsonList  = jsoncollection.Vec
	jsonCell  = jsoncollection.Cell
	jsonOnce  = jsoncollection.Once
	jsonQueue = jsoncollection.Queue
	jsonEntry = jsoncollection.QueueEntry
)

// kind describes one kind of collection, such as maps.
type kind struct {
	name string // as in collections.Status
	path string // path segment below api/
	open jsoncollection.Opener

	// watch calls the collection's Watch method.
	watch func(context.Context, handle, collections.Version) iter.Seq[change]

	// get returns the value of a key and the version at which it was read. It is nil for kinds without keys.
	get func(handle, collections.JSON) (collections.Version, collections.JSON)
}

var (
	mapKind   = &kind{"map", "maps", jsoncollection.OpenMap, watchMap, getFromMap}
	setKind   = &kind{"set", "sets", jsoncollection.OpenSet, watchSet, getFromSet}
	listKind  = &kind{"vec", "lists", jsoncollection.OpenVec, watchList, nil}
	cellKind  = &kind{"cell", "cells", jsoncollection.OpenCell, watchCell, nil}
	onceKind  = &kind{"once", "onces", jsoncollection.OpenOnce, watchOnce, nil}
	queueKind = &kind{"queue", "queues", jsoncollection.OpenQueue, watchQueue, getFromQueue}
	lockKind  = &kind{"lock", "locks", jsoncollection.OpenerOf(observeLock), watchLock, nil}

	kinds = []*kind{mapKind, setKind, listKind, cellKind, onceKind, queueKind, lockKind}
)

// observeLock opens a lock as an observer. The node should not vote, because it keeps the lock open only while clients
// use it.
func observeLock(net *mosaik.Network, name string, opts ...collections.Option) (*collections.Lock, error) {
	return collections.NewLock(net, name, append([]collections.Option{collections.Observer()}, opts...)...)
}

func isKind(name string) bool {
	return slices.ContainsFunc(kinds, func(k *kind) bool { return k.name == name })
}
