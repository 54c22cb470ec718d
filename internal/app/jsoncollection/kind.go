package jsoncollection

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/bridge"
)

// Kind describes one kind of collection, and opens its JSON handles.
type Kind struct {
	Name     string // as in [collections.Status]
	IsLock   bool   // the types are fixed, and there are no settings
	HasBound bool   // [collections.Bounded] applies
	Client   ClientOpener
	Replica  Opener // declares no types
}

// The kinds. The clients of Maps are of type *[MapClient], the clients of Sets are of type *[SetClient], and so on.
var (
	Maps       = &Kind{Name: "map", Client: clientOpenerOf(collections.NewMapClient[text, text]), Replica: outwaitingHTTP(openerOf(collections.NewMap[text, text]))}
	Sets       = &Kind{Name: "set", Client: clientOpenerOf(collections.NewSetClient[text]), Replica: openerOf(collections.NewSet[text])}
	Vecs       = &Kind{Name: "vec", HasBound: true, Client: clientOpenerOf(collections.NewVecClient[text]), Replica: openerOf(collections.NewVec[text])}
	Cells      = &Kind{Name: "cell", Client: clientOpenerOf(collections.NewCellClient[text]), Replica: openerOf(collections.NewCell[text])}
	Onces      = &Kind{Name: "once", Client: clientOpenerOf(collections.NewOnceClient[text]), Replica: openerOf(collections.NewOnce[text])}
	Queues     = &Kind{Name: "queue", HasBound: true, Client: clientOpenerOf(collections.NewPriorityQueueClient[text, text, text]), Replica: openerOf(collections.NewPriorityQueue[text, text, text])}
	Logs       = &Kind{Name: "log", Client: clientOpenerOf(collections.NewLogClient[text]), Replica: openerOf(collections.NewLog[text])}
	Locks      = &Kind{Name: "lock", IsLock: true, Client: clientOpenerOf(collections.NewLockClient), Replica: outwaitingHTTP(observing(openerOf(collections.NewLock)))}
	KeyedLocks = &Kind{Name: "keyedlock", IsLock: true, Client: clientOpenerOf(collections.NewKeyedLockClient), Replica: outwaitingHTTP(observing(openerOf(collections.NewKeyedLock)))}

	kinds = []*Kind{Maps, Sets, Vecs, Cells, Onces, Queues, Logs, Locks, KeyedLocks}
)

// KindOf returns the kind with a name, or nil.
func KindOf(name string) *Kind {
	if i := slices.IndexFunc(kinds, func(k *Kind) bool { return k.Name == name }); i >= 0 {
		return kinds[i]
	}
	return nil
}

// KindNames returns the names of all kinds.
func KindNames() (names []string) {
	for _, k := range kinds {
		names = append(names, k.Name)
	}
	return names
}

// HasQuota reports whether [collections.Quota] applies.
func (k *Kind) HasQuota() bool { return !k.IsLock && k != Logs }

const (
	// DefaultLease is the lease of an HTTP request that names none.
	DefaultLease = 30 * time.Second
	// LeaseMargin is how long a lock stays held after the lease that the client knows. It protects clients that count the lease
	// from the arrival of the response, provided that the response takes less time than this.
	LeaseMargin = 2 * time.Second
)

// outwaitingHTTP gives replicas the lease time of an HTTP request, so that their grace period outlasts a forgotten HTTP client even if
// the next caller has a shorter lease.
func outwaitingHTTP(open Opener) Opener {
	return func(net *mosaik.Network, name string, opts ...collections.Option) (Handle, error) {
		return open(net, name, append([]collections.Option{collections.LeaseTime(DefaultLease + LeaseMargin)}, opts...)...)
	}
}

// observing makes the replicas of a lock observers unless they have the option Voter, as JSON handles are.
func observing(open Opener) Opener {
	return func(net *mosaik.Network, name string, opts ...collections.Option) (Handle, error) {
		if !bridge.Collections.NeedsReplica(opts) {
			opts = append([]collections.Option{collections.Observer()}, opts...)
		}
		return open(net, name, opts...)
	}
}
