package metastore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// This file decides when the local copy of a collection belongs to a deleted collection.

var errDeletedElsewhere = errors.New("the collection is deleted, but " + MapName + " has no record that the deletion covers this node's copy, " +
	"which stays in the store")

// removeObsolete deletes the local copy if the definition r has outlived it. It may give r a new epoch.
func (w *worker) removeObsolete(ctx context.Context, r *record) error {
	stored := w.keeper.epochs.get(w.key)
	if stored == 0 {
		return nil
	}
	if stored == r.Epoch && w.awaitsDeletedHistory(r) {
		if err := w.abandonEpoch(ctx, r); err != nil {
			return err
		}
	}
	switch {
	case stored == r.Epoch && r.State != stateRemoved:
		return nil
	case stored == r.Epoch || w.wasDeleted(stored, r):
		return w.remove(ctx)
	case r.State == stateRemoved && w.keeper.config.EpochFile == "":
		return nil // Closing would erase a copy in memory.
	case r.discardsData():
		return w.setAside()
	default: // Both histories of the map have created it, so an operator must merge or discard the copies.
		return w.keeper.epochs.set(w.key, r.Epoch)
	}
}

// wasDeleted reports whether an epoch that is not r's has ended with a deletion. A later epoch proves that, unless it may
// come from another history of the map. Only a tombstone does then, which a map from before v0.8 can lack.
func (w *worker) wasDeleted(epoch uint64, r *record) bool {
	meta := w.records.Status().Group
	merged := slices.ContainsFunc(meta.Lineage, func(a groups.Ancestor) bool { return a.How == groups.MergedInto })
	if epoch < r.Epoch && !merged && !isRestored(&meta) { // a backup does not list merges
		return true
	}
	for _, tombstone := range w.records.Prefix(historyPrefix) {
		if tombstone.Epoch == epoch {
			return true
		}
	}
	return false
}

// setAside closes the collection, so that no worker clears it. It returns errDeletedElsewhere while the store has the copy.
func (w *worker) setAside() error {
	w.close()
	s := w.keeper.store
	all, err := node.Of(s.net).LoadStoredGroups()
	if err != nil {
		return err
	}
	if group := s.groupOf(w.key); slices.Contains(all, group) {
		target := diagnose.Target{Group: group.Short(), Store: diagnose.StoreDir(node.Of(s.net).Storage)}
		return fmt.Errorf("%w; stop the node, save the copy with %s, and discard it with %s", errDeletedElsewhere,
			target.Command("store backup DIR GROUP copy.backup"), target.Command("store delete DIR GROUP --yes"))
	}
	return w.keeper.epochs.set(w.key, 0)
}

// awaitsDeletedHistory reports whether the replica has no data, and waits for a history from before a deletion.
func (w *worker) awaitsDeletedHistory(r *record) bool {
	if !r.discardsData() || r.State == stateRemoved || r.Revision <= r.Epoch+1 || w.replica == nil || w.replica.Status().Group.History != "" {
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
		now.revise()
		now.Epoch = now.Revision
		now.Revision++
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

func (w *worker) close() {
	if w.replica != nil {
		_ = w.replica.Close() // reports that the last copy is lost, which is intended
	}
	w.set(nil, false)
}

// remove closes the collection and deletes it from the node's store.
func (w *worker) remove(ctx context.Context) error {
	s := w.keeper.store
	w.close()
	if store := node.Of(s.net).Storage; store != nil {
		if err := groups.DeleteStored(context.WithoutCancel(ctx), store, s.groupOf(w.key)); err != nil {
			return err
		}
	}
	s.log.Info("removed a deleted collection", "collection", w.key.Kind+" "+w.key.Name)
	return w.keeper.epochs.set(w.key, 0)
}
