package metastore

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/node"
)

// KeeperConfig configures a [Keeper].
type KeeperConfig struct {
	// EpochFile is the path of the file in which the keeper records which collections the node's store has. It is empty
	// if the node has no durable store.
	EpochFile string
	// Flagged lists the collections that the node replicates regardless of their definitions.
	Flagged []Key
	// Quota is the quota of new collections that are created without one. It may be nil.
	Quota *int64
}

// Keeper makes a storage node replicate the run-time collections. It has one worker for each collection, so that a slow
// collection does not delay the others.
type Keeper struct {
	store  *Store
	config KeeperConfig
	epochs *epochFile

	mu      sync.Mutex // guards the following fields, and the replica and joined fields of the workers
	workers map[Key]*worker
	started bool // the workers for the first complete set of definitions exist
}

// NewKeeper returns a keeper for a store that was opened with [Options.Voter].
func NewKeeper(s *Store, config KeeperConfig) (*Keeper, error) {
	epochs, err := readEpochFile(config.EpochFile)
	if err != nil {
		return nil, err
	}
	for _, key := range config.Flagged { // a deletion must not remove their data
		if err := epochs.set(key, 0); err != nil {
			return nil, err
		}
	}
	return &Keeper{store: s, config: config, epochs: epochs, workers: make(map[Key]*worker)}, nil
}

// Run follows the definitions until ctx is done, and then returns nil. It returns an error earlier if the map or a
// collection has failed on this node. The collections stay open until the node closes.
func (k *Keeper) Run(ctx context.Context) error {
	runCtx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	node.Of(k.store.net).ListUnused.Store(new(k.listUnused))
	var wg sync.WaitGroup
	var watched *recordMap
	for runCtx.Err() == nil {
		v := k.store.view.Load()
		if m := v.records; m != nil && m != watched {
			watched = m
			wg.Go(func() { watchFailure(runCtx, Key{"map", MapName}, m, fail) })
		}
		if v.current() {
			k.dispatch(runCtx, v, &wg, fail)
		}
		chans.Wait(runCtx, v.changed)
	}
	wg.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(runCtx)
}

// listUnused implements [node.Node.ListUnused].
func (k *Keeper) listUnused() (groups map[id.ID]bool, storageNodes []id.PeerID) {
	v := k.store.view.Load()
	if !v.current() {
		return nil, nil // an old definition may not describe the collection
	}
	groups = make(map[id.ID]bool)
	for key, r := range recordsIn(v.records) {
		isNew := r.State == stateCreating && !r.Adopted
		if (isNew || r.State == stateRemoved) && len(r.Flagged) == 0 {
			groups[k.store.groupOf(key)] = true
		}
	}
	return groups, k.store.storageNodes()
}

// watchFailure calls fail if a replica fails before it is closed.
func watchFailure(ctx context.Context, key Key, r jsoncollection.Handle, fail context.CancelCauseFunc) {
	if r.When().Failed(ctx) == nil {
		fail(fmt.Errorf("%s %s has failed on this node: %w", key.Kind, key.Name, r.Status().Group.Failed))
	}
}

// dispatch wakes all workers. It first starts those that are missing for the collections that are open, flagged or stored.
func (k *Keeper) dispatch(ctx context.Context, v *view, wg *sync.WaitGroup, fail context.CancelCauseFunc) {
	var added []*worker
	m, keys := v.records, slices.Concat([]Key(v.open), k.config.Flagged, k.epochs.keys())
	k.mu.Lock()
	for _, key := range keys {
		if k.workers[key] != nil || jsoncollection.KindOf(key.Kind) == nil { // a later release may know more kinds
			continue
		}
		r, ok := m.Get(key.mapKey())
		if !ok {
			continue
		}
		w := &worker{keeper: k, records: m, key: key, wake: make(chan struct{}, 1), tasks: wg, fail: fail}
		w.flagged, w.joined = slices.Contains(k.config.Flagged, key), !k.started && r.State == stateActive
		k.workers[key], added = w, append(added, w)
	}
	for _, w := range k.workers {
		chans.Signal(w.wake)
	}
	k.started = true
	k.mu.Unlock()
	// Stored collections open first, so that the node does not report them as unused.
	n := node.Of(k.store.net)
	unjoined := n.UnjoinedGroups()
	for _, w := range added {
		r, _ := m.Get(w.key.mapKey())
		epoch, group := k.epochs.get(w.key), k.store.groupOf(w.key)
		restored := epoch == 0 && slices.ContainsFunc(unjoined, func(g node.StoredGroup) bool { return g.ID == group })
		if r.State != stateRemoved && r.Epoch != 0 && (epoch == r.Epoch || restored) {
			_ = w.open(ctx, &r) // the worker repeats it and logs the error
		}
	}
	n.OpeningStored.Store(false)
	for _, w := range added {
		wg.Go(func() { w.run(ctx) })
	}
}

// retire removes an idle worker. It returns false if the worker has been woken again.
func (k *Keeper) retire(w *worker) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(w.wake) > 0 {
		return false
	}
	delete(k.workers, w.key)
	return true
}
