package web

import (
	"context"
	"iter"
	"slices"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
)

// Short names for the types of package jsoncollection.
type (
	handle    = jsoncollection.Client
	jsonMap   = jsoncollection.MapClient
	jsonSet   = jsoncollection.SetClient
	jsonList  = jsoncollection.VecClient
	jsonCell  = jsoncollection.CellClient
	jsonOnce  = jsoncollection.OnceClient
	jsonQueue = jsoncollection.QueueClient
	jsonLog   = jsoncollection.LogClient
	jsonEntry = jsoncollection.QueueEntry
)

// kind describes one kind of collection, such as maps.
type kind struct {
	name string // as in collections.Status
	path string // path segment below api/
	open jsoncollection.Kind

	// changes returns the changes after a position. If follow is set, it waits for further changes. It is nil for kinds
	// that have no event stream.
	changes func(ctx context.Context, h handle, from collections.Version, follow bool) iter.Seq2[change, error]

	// get returns the value of a key as it appears in events, and the version at which it was read. It is nil for kinds
	// whose keys have no event stream.
	get func(context.Context, handle, collections.JSON) (collections.Outcome[collections.JSON], error)
}

var (
	mapKind       = &kind{"map", "maps", jsoncollection.Maps, mapChanges, getFromMap}
	setKind       = &kind{"set", "sets", jsoncollection.Sets, setChanges, getFromSet}
	listKind      = &kind{"vec", "lists", jsoncollection.Vecs, listChanges, nil}
	cellKind      = &kind{"cell", "cells", jsoncollection.Cells, cellChanges, nil}
	onceKind      = &kind{"once", "onces", jsoncollection.Onces, onceChanges, nil}
	queueKind     = &kind{"queue", "queues", jsoncollection.Queues, queueChanges, getFromQueue}
	lockKind      = &kind{"lock", "locks", jsoncollection.Locks, lockChanges, nil}
	keyedLockKind = &kind{"keyedlock", "keyedlocks", jsoncollection.KeyedLocks, nil, nil}
	logKind       = &kind{"log", "logs", jsoncollection.Logs, nil, nil}

	kinds = []*kind{mapKind, setKind, listKind, cellKind, onceKind, queueKind, lockKind, keyedLockKind, logKind}
)

// isLock reports whether the kind is a lock, whose types are fixed.
func (k *kind) isLock() bool { return k == lockKind || k == keyedLockKind }

func isKind(name string) bool {
	return slices.ContainsFunc(kinds, func(k *kind) bool { return k.name == name })
}

// watchable is implemented by the clients of the kinds that have changes.
type watchable interface {
	Resume(context.Context) (resume, version collections.Version, err error)
}
