package metastore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// This file decides when the local copy of a collection belongs to a deleted collection.

var errDeletedElsewhere = errors.New("the collection is deleted according to another history of " + MapName + ", which never had this " +
	"node's copy; the copy stays in the store, and the nodes serve it again if they are started with a flag for the collection")

// removeObsolete deletes the local copy if the definition r has outlived it. It may give r a new epoch.
func (w *worker) removeObsolete(ctx context.Context, r *record) error {
	stored := w.keeper.epochs.get(w.key)
	if stored != 0 && w.awaitsDeletedHistory(r) {
		if err := w.abandonEpoch(ctx, r); err != nil {
			return err
		}
	}
	switch outdated := stored != 0 && stored < r.Epoch; {
	case stored != 0 && stored == r.Epoch && r.State == stateRemoved, outdated && w.wasDeleted(stored):
		return w.remove(ctx)
	case outdated && !r.exists():
		return errDeletedElsewhere
	case outdated: // both histories of the map have created it, and an operator must merge or discard the copies
		return w.keeper.epochs.set(w.key, r.Epoch)
	}
	w.mapHistory = w.records.Status().Group.History
	return nil
}

// wasDeleted reports whether an earlier epoch has ended with a deletion. The later epoch proves that unless it may come from
// another history of the map. Only a tombstone does then, which releases before v0.8 do not write.
func (w *worker) wasDeleted(epoch uint64) bool {
	meta := w.records.Status().Group
	merged := slices.ContainsFunc(meta.Lineage, func(a groups.Ancestor) bool { return a.How == groups.MergedInto })
	switched := w.mapHistory != "" && w.mapHistory != meta.History && // the lineage lists a merge only after its end
		!slices.ContainsFunc(meta.Lineage, func(a groups.Ancestor) bool { return a.History == w.mapHistory })
	if !merged && !switched {
		return true
	}
	for _, tombstone := range w.records.Prefix(historyPrefix) {
		if tombstone.Epoch == epoch {
			return true
		}
	}
	return false
}

// awaitsDeletedHistory reports whether the replica has no data, and waits for a history from before a deletion.
func (w *worker) awaitsDeletedHistory(r *record) bool {
	deleted := r.State == stateDeleting || r.State == stateCleared || r.State == stateCreating && r.Recreated
	if !deleted || r.Epoch == r.Revision || w.replica == nil || w.replica.Status().Group.History != "" {
		return false
	}
	s := w.keeper.store
	g := groupIn(new(s.net.Status()), s.groupOf(w.key))
	return g != nil && g.Code == status.CodeHistoryUnreachable
}

// abandonEpoch starts a new epoch for a deleted collection whose history is unreachable. The waiting nodes then bootstrap an
// empty history, and the members of the old one delete their copies when they return.
func (w *worker) abandonEpoch(ctx context.Context, r *record) error {
	now, err := updateInTx(ctx, w.records, w.key, func(tx *collections.Tx[string, record], now *record) error {
		if now.Revision != r.Revision || now.State != r.State || now.Epoch != r.Epoch {
			return errUnchanged
		}
		recordDeletedEpoch(tx, now.Epoch)
		now.Epoch = now.Revision
		return nil
	})
	if err == nil && now.State != 0 {
		*r = now
	}
	return err
}

// recordDeletedEpoch writes the tombstone of an epoch whose history is unknown.
func recordDeletedEpoch(tx *collections.Tx[string, record], epoch uint64) {
	tx.Put(fmt.Sprint(historyPrefix, "epoch-", epoch), record{Epoch: epoch}, collections.TTL(tombstoneTTL))
}

// remove closes the collection and deletes it from the node's store.
func (w *worker) remove(ctx context.Context) error {
	s := w.keeper.store
	if w.replica != nil {
		_ = w.replica.Close() // reports that the last copy is lost, which is intended
	}
	w.set(nil, false)
	if store := node.Of(s.net).Storage; store != nil {
		if err := groups.DeleteStored(context.WithoutCancel(ctx), store, s.groupOf(w.key)); err != nil {
			return err
		}
	}
	s.log.Info("removed a deleted collection", "collection", w.key.Kind+" "+w.key.Name)
	return w.keeper.epochs.set(w.key, 0)
}
