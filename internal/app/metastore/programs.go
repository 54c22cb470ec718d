package metastore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

// This file records which run-time collections a program has stored. Programs do not follow the definitions, so such a
// program can return with the old data at any time. The storage nodes therefore keep the group of the collection after its
// deletion: the program then rejoins the same history, in which the collection is empty.

// memberCheckInterval is the maximum time between two checks of the members of a collection. A stopped member on disk remains in
// the member table for much longer.
const memberCheckInterval = 30 * time.Second

func (k Key) programKey() string { return programPrefix + k.Kind + "/" + k.Name }

// storedByProgram reports whether a program may have the collection in its store.
func (w *worker) storedByProgram() bool { return w.records.Has(w.key.programKey()) }

// recordPrograms records that a program has stored the collection, if one of its members on disk is not a storage node.
func (w *worker) recordPrograms(ctx context.Context) error {
	restore, _ := w.records.Get(w.key.restoreKey())
	known := slices.Concat(w.storageNodes, w.keeper.store.storageNodes(), w.keeper.store.restorers(), restore.Flagged)
	for _, m := range w.records.Status().Group.Members {
		if m.Preference != groups.Observer {
			known = append(known, m.Peer)
		}
	}
	hasProgram := false
	w.storageNodes = nil
	for _, m := range w.replica.Status().Group.Members {
		if slices.Contains(known, m.Peer) {
			w.storageNodes = append(w.storageNodes, m.Peer)
		} else if m.Durable {
			hasProgram = true
		}
	}
	if !hasProgram || w.storedByProgram() {
		return nil
	}
	_, err := w.records.Tx(ctx, func(tx *collections.Tx[string, record]) error {
		// A delayed worker must not undo Store.ForgetPrograms.
		if r, _ := tx.Get(w.key.mapKey()); r.exists() || r.State == stateDeleting {
			tx.Put(w.key.programKey(), record{})
		}
		return nil
	})
	return err
}

// recordHistory records whether the history of a collection is deleted, according to its new definition r. A program with a
// replica in memory may have been partitioned since before the deletion. If it returns before the collection is created
// again, the nodes join and clear its history, which then holds current data.
func recordHistory(tx *collections.Tx[string, record], r *record, group *groups.Status) {
	switch r.State {
	case stateRemoved:
		tx.Put(historyPrefix+group.History, record{Epoch: r.Epoch}, collections.TTL(tombstoneTTL))
	case stateActive:
		tx.Delete(historyPrefix + group.History)
		for _, a := range group.Lineage {
			if a.How != groups.BegunFrom {
				tx.Delete(historyPrefix + a.History)
			}
		}
	}
}

// isDeletedHistory reports whether a history belongs to an earlier epoch of the collection.
func (w *worker) isDeletedHistory(history string) bool {
	deleted, ok := w.records.Get(historyPrefix + history)
	current, _ := w.records.Get(w.key.mapKey())
	return ok && deleted.Epoch < current.Epoch
}

// ForgetPrograms lets the storage nodes remove a deleted collection although a program has stored it. If a program still has
// it in its store, the old data can return. ForgetPrograms returns false if the nodes were not keeping the collection for
// that reason. It has no effect on a collection that is not deleted.
func (s *Store) ForgetPrograms(ctx context.Context, key Key) (bool, error) {
	m, err := s.read(ctx)
	if m == nil {
		return false, err
	}
	kept := false
	_, err = m.Tx(ctx, func(tx *collections.Tx[string, record]) error {
		r, _ := tx.Get(key.mapKey())
		kept = !r.exists() && tx.Has(key.programKey())
		if kept {
			tx.Delete(key.programKey())
		}
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return kept, nil
}
