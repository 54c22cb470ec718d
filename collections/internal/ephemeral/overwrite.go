package ephemeral

import (
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/id"
)

// ownedEntries indexes the leases that a node renews. It is safe for concurrent use.
type ownedEntries struct {
	count  atomic.Int64 // lets the writes of a node without leases skip the lookup
	leases sync.Map     // from entryID to *lease
}

// entryID identifies an entry by its map and its encoded key.
type entryID struct {
	group id.ID
	key   string
}

func (o *ownedEntries) add(l *lease) {
	o.count.Add(1)
	o.leases.Store(entryID{l.keeper.group, l.credential.Key}, l)
}

func (o *ownedEntries) remove(l *lease) {
	o.count.Add(-1)
	o.leases.CompareAndDelete(entryID{l.keeper.group, l.credential.Key}, l)
}

// checkOverwrite is the engine.Collection.BeforeWrite of a map. It warns of a write that makes an entry of this node permanent. The
// lookup precedes the write, because the lease may end before the write returns.
func (e *entries) checkOverwrite(ops []replica.Op) (applied func()) {
	owned := &e.keepers.owned
	if owned.count.Load() == 0 {
		return nil
	}
	for i := range ops {
		op := &ops[i]
		permanent := op.Act == replica.Edit || op.Act == replica.Add || op.Act == replica.Put && op.TTL == 0
		if !permanent {
			continue
		}
		if l, ok := owned.leases.Load(entryID{e.coll.Local.Access.Group, string(op.Key)}); ok {
			return func() {
				e.coll.Local.NewLogger().Warn("a write has made an ephemeral entry of this node permanent; use UpdateEphemeral to keep the lease",
					"key", reflect.ValueOf(l.(*lease).key).Elem().Interface())
			}
		}
	}
	return nil
}
