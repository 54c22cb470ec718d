package web

import (
	"context"
	"iter"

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

// kind adds the path and the event streams to a kind of collection.
type kind struct {
	*jsoncollection.Kind
	path string // path segment below api/

	// changes returns the changes after a position. If follow is set, it waits for further changes. It is nil for kinds
	// that have no event stream.
	changes func(ctx context.Context, h handle, from collections.Version, follow bool) iter.Seq2[change, error]

	// get returns the value of a key as it appears in events, and the version at which it was read. It is nil for kinds
	// whose keys have no event stream.
	get func(context.Context, handle, collections.JSON) (collections.Outcome[collections.JSON], error)
}

var (
	mapKind       = &kind{jsoncollection.Maps, "maps", mapChanges, getFromMap}
	setKind       = &kind{jsoncollection.Sets, "sets", setChanges, getFromSet}
	listKind      = &kind{jsoncollection.Vecs, "lists", listChanges, nil}
	cellKind      = &kind{jsoncollection.Cells, "cells", cellChanges, nil}
	onceKind      = &kind{jsoncollection.Onces, "onces", onceChanges, nil}
	queueKind     = &kind{jsoncollection.Queues, "queues", queueChanges, getFromQueue}
	lockKind      = &kind{jsoncollection.Locks, "locks", lockChanges, nil}
	keyedLockKind = &kind{jsoncollection.KeyedLocks, "keyedlocks", nil, nil}
	logKind       = &kind{jsoncollection.Logs, "logs", nil, nil}

	kinds = []*kind{mapKind, setKind, listKind, cellKind, onceKind, queueKind, lockKind, keyedLockKind, logKind}
)

// watchable is implemented by the clients of the kinds that have changes.
type watchable interface {
	Resume(context.Context) (resume, version collections.Version, err error)
}
