package metastore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// The keys of the map have one of these prefixes.
const (
	// collectionPrefix is followed by KIND/NAME.
	collectionPrefix = collectionadmin.DefinitionPrefix
	// programPrefix is followed by KIND/NAME of a collection that a program has stored. The record is zero.
	programPrefix = "program/"
	// historyPrefix is followed by the name of a history of a removed collection, or by a placeholder if that is unknown. The
	// record has only its Epoch.
	historyPrefix = "history/"
	// restorePrefix is followed by KIND/NAME of a restored collection. The record has the Epoch of the definition, and the
	// restoring node in Flagged. Its State is stateCreating until the restore is committed, and then stateActive.
	restorePrefix = "restore/"
	// revokedPrefix is followed by the id of a token. The record has only a Revision, which is the expiry of the token in
	// Unix seconds, or zero if that is unknown.
	revokedPrefix = "revoked/"
)

// state is the stage in the life cycle of a collection. The numbers are stored and must not change.
type state uint8

const (
	// stateCreating makes the storage nodes open the collection and apply its configuration.
	stateCreating state = iota + 1
	stateActive
	// stateDeleting makes the storage nodes clear the collection, through its own log.
	stateDeleting
	// stateCleared keeps the empty collection open while a member is down, or a program uses it or has stored it. If it is
	// created again, it continues the same history, so those members cannot bring old data back.
	stateCleared
	// stateRemoved makes the storage nodes close the collection and delete it from their stores.
	stateRemoved
)

// tombstoneTTL is how long a record in stateRemoved is kept for storage nodes that are down.
const tombstoneTTL = 90 * 24 * time.Hour

// record is the definition of a collection. The field names are part of the map's type and must not change.
type record struct {
	State  state
	Config Config
	// Revision increases with each requested change, also across deletions. Applied is the revision that the collection
	// is known to have.
	Revision, Applied uint64
	// Epoch is the revision at which the storage nodes started to replicate the collection from scratch; see obsolete.go.
	// Revision equals Epoch after a creation, and Epoch+1 only after worker.abandonEpoch.
	Epoch uint64
	// Recreated is set if the collection has been deleted before, so that its creation must clear it.
	Recreated bool
	// Adopted is set if a program had the collection open when it was created.
	Adopted bool
	// PolicyChanged is set if the changes after Applied include the policy. Other changes leave the policy alone,
	// because workers can also set it.
	PolicyChanged bool
	// Flagged lists the storage nodes that replicate the collection because of their flags.
	Flagged []id.PeerID
}

// exists reports whether the collection has been created and not deleted.
func (r *record) exists() bool { return r.State == stateCreating || r.State == stateActive }

// isOpen reports whether the storage nodes replicate the collection.
func (r *record) isOpen() bool { return r.State != 0 && r.State != stateRemoved }

// discardsData reports whether the collection has been deleted, and has not been in use since.
func (r *record) discardsData() bool { return !r.exists() || r.State == stateCreating && r.Recreated }

// revise gives the record a new revision. Revisions follow the clock, so that they also increase after a tombstone has
// expired.
func (r *record) revise() { r.Revision = max(r.Revision+2, uint64(max(time.Now().UnixMicro(), 0))) }

func (k Key) mapKey() string { return collectionPrefix + k.Kind + "/" + k.Name }

// parseMapKey is the inverse of Key.mapKey.
func parseMapKey(text string) Key {
	kind, name, _ := strings.Cut(strings.TrimPrefix(text, collectionPrefix), "/")
	return Key{kind, name}
}

// recordsIn returns the definitions in a map, which may be nil.
func recordsIn(m *recordMap) iter.Seq2[Key, record] {
	return func(yield func(Key, record) bool) {
		if m == nil {
			return
		}
		for text, r := range m.Prefix(collectionPrefix) {
			if !yield(parseMapKey(text), r) {
				return
			}
		}
	}
}

// errUnchanged is returned by the argument of update to leave the record as it is.
var errUnchanged = errors.New("unchanged")

// update changes the record of a collection atomically, and returns the resulting record. change may be called more than
// once. It receives the zero record if there is none, and removes the record by making it zero.
func update(ctx context.Context, m *recordMap, key Key, change func(*record) error) (record, error) {
	return updateInTx(ctx, m, key, func(_ *collections.Tx[string, record], r *record) error { return change(r) })
}

// updateInTx is like update, but lets change write other records in the same transaction.
func updateInTx(ctx context.Context, m *recordMap, key Key, change func(*collections.Tx[string, record], *record) error) (r record, err error) {
	_, txErr := m.Tx(ctx, func(tx *collections.Tx[string, record]) error {
		r, _ = tx.Get(key.mapKey())
		switch err = change(tx, &r); {
		case err != nil:
		case r.State == 0:
			tx.Delete(key.mapKey())
		case r.State == stateRemoved:
			tx.Put(key.mapKey(), r, collections.TTL(tombstoneTTL))
		default:
			tx.Put(key.mapKey(), r)
		}
		return nil
	})
	switch {
	case txErr != nil:
		return r, fmt.Errorf("%w: %w", ErrUnavailable, txErr)
	case err == errUnchanged:
		return r, nil
	default:
		return r, err
	}
}
