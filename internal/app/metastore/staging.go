package metastore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/status"
)

// A restored collection is staged while its quorum may depend on the restoring node. The storage nodes replicate a staged
// collection, but they do not bootstrap it, apply its definition or serve its clients. One transaction on the map then commits or
// discards it, so neither step needs a quorum of the collection.
//
// Programs with a replica do not wait for the commit. Once such a peer has the state, it may
// acknowledge writes, so the restore is committed early.

const (
	// restorerTimeout is how long the storage nodes wait for a restoring node after the map has removed it as unreachable.
	restorerTimeout = 20 * time.Second
	// stagedBootstrapDelay keeps the storage nodes from bootstrapping an empty collection in place of a staged one.
	stagedBootstrapDelay = 24 * time.Hour
)

var errDiscarded = errors.New("the nodes have discarded the collection, because it was deleted or they lost contact with this process; repeat the restore")

func (k Key) restoreKey() string { return restorePrefix + k.Kind + "/" + k.Name }

// isStaged reports whether a definition belongs to a restore that is not committed, and no node has applied it.
func isStaged(m *recordMap, key Key, r *record) bool {
	restore, _ := m.Get(key.restoreKey())
	return restore.State == stateCreating && restore.Epoch == r.Epoch && r.Applied < r.Epoch
}

// stage creates the definition of a restored replica. The epoch is not zero, even with an error, if the definition may exist.
func (s *Store) stage(ctx context.Context, m *recordMap, key Key, replica jsoncollection.Handle) (epoch uint64, err error) {
	if err := cmp.Or(advanceTime(ctx, m, replica), replica.Strong(ctx)); err != nil {
		return 0, err
	}
	if len(scanOpenKeys(m)) >= MaxCollections {
		return 0, ErrTooMany
	}
	config := configOf(replica)
	ctx, cancel := roundtrip.WithTimeout(context.WithoutCancel(ctx), s.net, finishTimeout) // a canceled write could overtake discardRestore
	defer cancel()
	_, err = m.Tx(ctx, func(tx *collections.Tx[string, record]) error {
		r, _ := tx.Get(key.mapKey())
		if r.isOpen() {
			epoch = 0
			return fmt.Errorf("the %v was created in the meantime", key)
		}
		r.revise()
		epoch = r.Revision
		tx.Put(key.mapKey(), record{State: stateCreating, Config: config, Revision: epoch, Applied: r.Applied, Epoch: epoch})
		tx.Put(key.restoreKey(), record{State: stateCreating, Epoch: epoch, Flagged: []id.PeerID{s.net.ID()}})
		return nil
	})
	return epoch, err
}

// commitRestore lets the storage nodes apply the definition with the given epoch, unless it has been discarded.
func commitRestore(ctx context.Context, m *recordMap, key Key, epoch uint64) error {
	_, err := m.Tx(ctx, func(tx *collections.Tx[string, record]) error {
		r, _ := tx.Get(key.mapKey())
		if restore, _ := tx.Get(key.restoreKey()); restore.Epoch == epoch && r.exists() {
			restore.State = stateActive
			tx.Put(key.restoreKey(), restore, collections.TTL(tombstoneTTL))
		}
		return nil
	})
	return err
}

// discardRestore makes the storage nodes remove the collection with the given epoch, unless its restore has been committed or a node
// has applied its definition.
func discardRestore(ctx context.Context, m *recordMap, key Key, epoch uint64) error {
	_, err := m.Tx(ctx, func(tx *collections.Tx[string, record]) error {
		r, _ := tx.Get(key.mapKey())
		restore, _ := tx.Get(key.restoreKey())
		if restore.State == stateCreating && restore.Epoch == epoch && r.Epoch == epoch && r.Applied < epoch {
			r.revise()
			tx.Put(key.mapKey(), record{State: stateRemoved, Revision: r.Revision, Applied: r.Revision, Epoch: epoch}, collections.TTL(tombstoneTTL))
			recordDeletedEpoch(tx, epoch)
			// The record remains, so that a worker that has just read the old definition does not take it for committed.
			tx.Put(key.restoreKey(), restore, collections.TTL(tombstoneTTL))
		}
		return nil
	})
	return err
}

// mayHaveWrites reports whether a peer that does not wait for the commit may have the state of a staged collection.
func (s *Store) mayHaveWrites(ctx context.Context, key Key) bool {
	group, storageNodes := s.groupOf(key), s.storageNodes()
	peers := slices.DeleteFunc(s.holders(group), func(p id.PeerID) bool {
		return slices.Contains(storageNodes, p)
	})
	statuses := s.statusOf(ctx, peers)
	return len(statuses) < len(peers) || slices.ContainsFunc(statuses, func(n status.Node) bool {
		g := valueOf(groupIn(&n, group))
		return g.Online || g.Applied > 0
	})
}

// abortRestore discards a staged collection, or commits it if it may have acknowledged writes.
func (s *Store) abortRestore(ctx context.Context, m *recordMap, key Key, epoch uint64) error {
	if s.mayHaveWrites(ctx, key) {
		return commitRestore(ctx, m, key, epoch)
	}
	return discardRestore(ctx, m, key, epoch)
}

// abortInterrupted aborts a staged restore without waiting for restorerTimeout. It fails if another node is restoring it.
func (s *Store) abortInterrupted(ctx context.Context, key Key) error {
	if err := s.awaitStorageNode(ctx); err != nil {
		return err
	}
	m, err := s.read(ctx)
	if m == nil {
		return err
	}
	r, _ := m.Get(key.mapKey())
	if slices.ContainsFunc(s.statusOf(ctx, s.restorers()), func(n status.Node) bool { return groupIn(&n, s.groupOf(key)) != nil }) {
		return fmt.Errorf("another process is restoring the %v", key)
	}
	if !isStaged(m, key, &r) {
		return nil
	}
	return s.abortRestore(ctx, m, key, r.Epoch)
}

// watchRestore discards a staged collection if it has been deleted, or if the restoring node is gone. It commits a collection
// that may have acknowledged writes.
func (w *worker) watchRestore(ctx context.Context, r *record) error {
	if r.Revision == r.Epoch && w.keeper.store.mayHaveWrites(ctx, w.key) {
		return commitRestore(ctx, w.records, w.key, r.Epoch)
	}
	restore, _ := w.records.Get(w.key.restoreKey())
	if slices.ContainsFunc(w.records.Status().Group.Members, func(m groups.Member) bool { return slices.Contains(restore.Flagged, m.Peer) }) {
		w.restorerSeen = time.Now()
	}
	if r.Revision == r.Epoch && time.Since(w.restorerSeen) < restorerTimeout {
		return nil
	}
	w.keeper.store.log.Warn("discarding a collection whose restore was interrupted", "collection", w.key.Kind+" "+w.key.Name)
	return discardRestore(ctx, w.records, w.key, r.Epoch)
}
