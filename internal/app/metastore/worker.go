package metastore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

const (
	// retryInterval is the time before a worker repeats a failed step, or checks a cleared collection again.
	retryInterval = time.Second
	// stepTimeout limits a step, so that a worker notices a new definition while its collection is offline.
	stepTimeout = 5 * time.Second
	// mergeWindow is how long a collection may start a merge after its epoch has been confirmed.
	mergeWindow = 2 * time.Second
)

// worker brings one collection on this node into the state that its definition describes. The workers of all storage
// nodes do this concurrently, and each of their actions is safe to repeat.
type worker struct {
	keeper  *Keeper
	records *recordMap
	key     Key
	flagged bool          // the node replicates the collection because of a flag
	wake    chan struct{} // signals that the map has changed; capacity 1
	tasks   *sync.WaitGroup
	fail    context.CancelCauseFunc

	mergeWanted atomic.Bool               // the collection has met another history
	confirmed   atomic.Pointer[time.Time] // the start of the last linearizable read that found the local epoch

	// Only the worker's goroutine writes the following fields. It holds keeper.mu to write replica and joined.
	replica  jsoncollection.Handle // nil while the collection is not open
	joined   bool                  // the collection counts for readiness
	revision uint64                // the highest revision seen
	history  string                // the history of the map that had that revision
	// storageNodes lists the members that are known to be storage nodes, which they remain while they are down.
	storageNodes []id.PeerID
	// restorerSeen is when the restoring node was last a member of the map. It is zero unless the replica is staged.
	restorerSeen time.Time
}

// run reconciles after each change of the map, until ctx is done or the collection has been removed.
func (w *worker) run(ctx context.Context) {
	var retry <-chan time.Time
	for logged := ""; ; {
		select {
		case <-w.wake:
		case <-retry:
		case <-ctx.Done():
			return
		}
		stepCtx, cancel := roundtrip.WithTimeout(ctx, w.keeper.store.net, stepTimeout+diskAllowance(w.records, timeouts.ApplyDefinition))
		settled, err := w.step(stepCtx, ctx)
		cancel()
		if err != nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			w.keeper.store.log.Warn("cannot apply the definition of a run-time collection yet", "collection", w.key.Kind+" "+w.key.Name, "err", err)
		}
		retry = time.After(backoff.Coalesce(memberCheckInterval))
		if err != nil || !settled {
			retry = time.After(retryInterval)
		} else if w.replica == nil && w.keeper.retire(w) {
			return
		}
	}
}

// step performs the actions that the current definition requires. It returns false if it must be repeated even without a
// change of the definition. lifetime is the context of the keeper.
//
// A revision is pending while Applied is less than Revision. A new revision comes from the [Store], from abandonEpoch, or
// from updateFlagged if a flag revives a deleted collection. The workers make these transitions:
//
//	state     condition                        action                            next state
//	any       staged by a restore              see watchRestore                  unchanged or removed
//	creating  pending                          clear if recreated, configure,    active
//	                                           declare the types
//	active    pending                          configure                         active
//	active    not pending                      record programs, wait for online  active
//	deleting  pending                          clear                             removed if removable, else cleared
//	cleared   removable                        none                              removed
//	cleared   not removable                    keep the empty collection open    cleared
//	removed   stored under the record's epoch  close, delete from the store      removed
//
// Before it applies the table, step deletes an obsolete copy, and opens the collection unless it is removed. It
// does nothing while the map replays its log, or if the collection has no record.
func (w *worker) step(ctx, lifetime context.Context) (settled bool, err error) {
	confirmed := w.confirmed.Load()
	if started := time.Now(); w.mergeWanted.Swap(false) && w.records.Strong(ctx) == nil {
		confirmed = &started
	}
	meta := w.records.Status().Group // before the record, whose revision must not be older than this history
	r, ok := w.records.Get(w.key.mapKey())
	lostMerge := slices.ContainsFunc(meta.Lineage, func(a groups.Ancestor) bool { return a.History == w.history && a.How == groups.MergedInto })
	if !w.keeper.store.view.Load().current() || ok && r.Revision < w.revision && !lostMerge {
		return false, nil // the replica of the map is replaying its log
	}
	if !ok {
		w.confirmed.Store(confirmed)
		return true, nil // only a tombstone justifies deleting data
	}
	w.revision, w.history = r.Revision, meta.History
	if err := w.updateFlagged(ctx, &r); err != nil || w.flagged && !r.exists() {
		return true, err
	}
	if err := w.removeObsolete(ctx, &r); err != nil {
		return false, err
	}
	if r.State == stateRemoved {
		return true, nil
	}
	w.confirmed.Store(confirmed) // an outdated copy has been removed
	if w.replica == nil {
		if err := w.open(lifetime, &r); err != nil {
			return false, err
		}
	}
	if isStaged(w.records, w.key, &r) {
		return false, w.watchRestore(ctx, &r)
	}
	if !w.restorerSeen.IsZero() {
		w.restorerSeen = time.Time{}
		bridge.Collections.Replica(w.replica).ServeClients(true)
	}
	if r.Applied < r.Revision {
		return true, w.apply(ctx, &r)
	}
	if r.State == stateCleared {
		return w.storedByProgram(), w.finish(ctx, &r, "")
	}
	err = w.recordPrograms(ctx)
	if err != nil {
		return false, err
	}
	if !w.joined && w.replica.When().Online(ctx) == nil {
		w.set(w.replica, true)
	}
	return w.joined, nil
}

// mayMerge reports whether the local history of the collection may merge with another one. After a partition, it may
// belong to a collection that has been deleted and created again, and a merge would restore the deleted data. The worker
// therefore reads the definition linearizably first, and removes such a history.
func (w *worker) mayMerge() bool {
	if at := w.confirmed.Load(); at != nil && time.Since(*at) < mergeWindow {
		return true
	}
	w.mergeWanted.Store(true)
	chans.Signal(w.wake)
	return false
}

func (w *worker) set(replica jsoncollection.Handle, joined bool) {
	w.keeper.mu.Lock()
	defer w.keeper.mu.Unlock()
	w.replica, w.joined = replica, joined
}

// updateFlagged records whether this node has the collection as a flag. A flag for a deleted collection removes its
// tombstone, or revives it if it is still open.
func (w *worker) updateFlagged(ctx context.Context, r *record) (err error) {
	self := w.keeper.store.net.ID()
	if slices.Contains(r.Flagged, self) == w.flagged && (!w.flagged || r.exists()) {
		return nil
	}
	members := w.records.Status().Group.Members
	*r, err = update(ctx, w.records, w.key, func(r *record) error {
		r.Flagged = slices.DeleteFunc(slices.Clone(r.Flagged), func(p id.PeerID) bool {
			return p == self || !slices.ContainsFunc(members, func(m groups.Member) bool { return m.Peer == p })
		})
		switch {
		case !w.flagged || r.State == 0:
		case r.State == stateRemoved:
			*r = record{}
		case !r.exists():
			r.revise()
			r.State, r.Config, r.Recreated = stateCreating, Config{}, r.State == stateDeleting
			fallthrough
		default:
			r.Flagged = append(r.Flagged, self)
		}
		return nil
	})
	return err
}

// open opens the collection as a voter.
func (w *worker) open(lifetime context.Context, r *record) error {
	s := w.keeper.store
	first := w.keeper.epochs.get(w.key) != r.Epoch
	if !w.flagged {
		if err := w.keeper.epochs.set(w.key, r.Epoch); err != nil {
			return err
		}
	}
	meta := w.records.Status().Group
	votes := slices.ContainsFunc(meta.Members, func(m groups.Member) bool { return m.Peer == meta.Self && m.Voter })
	created := votes && !r.Adopted && r.Applied < r.Epoch
	history := bridge.Groups.WithHistoryRules(grouphistory.Rules{
		MayMerge: w.mayMerge,
		Deleted:  w.isDeletedHistory,
		// Only the first time, so that "mosaik store delete" ends the wait for a history that is lost.
		Exists: first && r.State == stateActive && w.keeper.config.EpochFile != "" && !mayBeOmitted(&meta),
		// The quorums of the map's voters intersect, so they bootstrap only one history.
		Created: created,
	}).(groups.Option)
	opts := append(slices.Clone(s.opts.Access), collections.Voter(), collections.WithGroup(history))
	// That the map has a single voter does not let any other node bootstrap the collection alone.
	if created || s.opts.Members > 0 || meta.Voters > 1 {
		opts = append(opts, collections.ExpectMembers(max(s.opts.Members, meta.Voters, 1)))
	}
	staged := isStaged(w.records, w.key, r)
	if staged {
		opts = append(opts, collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: stagedBootstrapDelay})))
	} else if r.State == stateCreating && !r.Adopted && votes {
		opts = append(opts, fastBootstrap())
	}
	if w.flagged {
		opts = append(slices.Clone(s.opts.Access), collections.Voter()) // the group is already open with the options of the flags
	}
	replica, err := jsoncollection.KindOf(w.key.Kind).Replica(s.net, w.key.Name, opts...)
	if err != nil {
		return err
	}
	w.restorerSeen = time.Time{}
	if staged {
		w.restorerSeen = time.Now()
		bridge.Collections.Replica(replica).ServeClients(false)
	}
	w.set(replica, w.joined)
	w.tasks.Go(func() { watchFailure(lifetime, w.key, replica, w.fail) })
	return nil
}

// mayBeOmitted reports whether an active collection may lack a history because a restore has omitted it. meta is the status
// of the map, whose unreachable members may have that history.
func mayBeOmitted(meta *groups.Status) bool {
	return isRestored(meta) && !slices.ContainsFunc(meta.Members, func(m groups.Member) bool { return m.Durable && !m.Reachable })
}

// apply applies the pending revision to the collection, and records that in the definition.
func (w *worker) apply(ctx context.Context, r *record) error {
	if err := w.replica.When().Online(ctx); err != nil {
		return errors.New(cmp.Or(w.replica.Status().Reason, err.Error()))
	}
	err := w.recordPrograms(ctx)
	if err != nil {
		return err
	}
	settings := collectionadmin.Settings{Revision: r.Revision, Quota: r.Config.Quota, Bound: r.Config.Bound, KeepBytes: r.Config.KeepBytes}
	if r.Config.KeepFor != nil {
		settings.KeepFor = new(duration(r.Config.KeepFor))
	}
	if k := jsoncollection.KindOf(w.key.Kind); r.State == stateCreating && k.HasQuota() {
		settings.Quota = cmp.Or(settings.Quota, w.keeper.config.Quota)
	}
	restored := r.Epoch == r.Revision && isRestored(new(w.replica.Status().Group)) // an operator has put a backup into the stores since the deletion
	settings.Deleted = r.State == stateDeleting
	settings.Reset = settings.Deleted || r.State == stateCreating && r.Recreated && !restored
	if settings.Reset {
		settings.Quota, settings.Bound = new(valueOf(settings.Quota)), new(valueOf(settings.Bound))
	}
	if r.PolicyChanged {
		settings.Policy = new(collectionadmin.JobPolicy(r.Config.Policy.JobPolicy()))
	}
	if err := bridge.Collections.Replica(w.replica).Configure(ctx, settings); err != nil {
		return err
	}
	values := r.Config.Values
	if r.State == stateCreating && values == ValuesJSON {
		if values, err = w.declareJSON(ctx); err != nil {
			return err
		}
	}
	return w.finish(ctx, r, values)
}

// declareJSON declares JSON values unless the collection has types. It returns the resulting [Config.Values].
func (w *worker) declareJSON(ctx context.Context) (string, error) {
	if s := w.keeper.store; w.replica.Status().Values == nil {
		typed, err := jsoncollection.TypedClient(w.key.Kind, clientopt.JSON)(s.net, w.key.Name, s.opts.Access...)
		if err != nil {
			return "", err
		}
		defer typed.Close()
		if err := typed.Declare(ctx); err != nil && !errors.Is(err, collections.ErrTypeMismatch) {
			return "", err
		}
		if err := w.replica.Strong(ctx); err != nil {
			return "", err
		}
	}
	switch s := w.replica.Status(); {
	case len(s.Values) == 0:
		return "", errors.New("the types are not declared")
	case s.Values[0] == jsonvalue.Type || s.Kind == "set" && s.Keys == stringType:
		return ValuesJSON, nil
	default:
		return ValuesUntyped, nil
	}
}

// stringType is the type of strings in [collections.Status].
const stringType = "postcard/1 string"

// finish advances the state of a collection that has the revision of done.
func (w *worker) finish(ctx context.Context, done *record, values string) error {
	next := stateActive
	if !done.exists() {
		next = stateCleared
		if w.removable() {
			next = stateRemoved
		}
	}
	if next == done.State && done.Applied == done.Revision {
		return nil
	}
	group := w.replica.Status().Group
	_, err := updateInTx(ctx, w.records, w.key, func(tx *collections.Tx[string, record], r *record) error {
		if r.Revision != done.Revision || r.State == stateRemoved || r.Applied == r.Revision && r.State == next {
			return errUnchanged
		}
		r.State, r.Applied, r.PolicyChanged, r.Config.Values = next, r.Revision, false, values
		recordHistory(tx, r, &group)
		return nil
	})
	return err
}

// removable reports whether every node that has a copy of the collection is a running storage node that follows the
// definitions. No node can then keep the old history after the others have deleted it.
func (w *worker) removable() bool {
	s, own, meta := w.keeper.store, w.replica.Status().Group, w.records.Status().Group
	storageNodes := s.storageNodes()
	follows := func(peer id.PeerID) bool {
		return slices.Contains(storageNodes, peer) && slices.ContainsFunc(meta.Members, func(m groups.Member) bool { return m.Peer == peer && m.Reachable })
	}
	holders := s.holders(own.Group)
	for _, m := range own.Members {
		if !m.Lost { // it deletes its copy if it returns
			holders = append(holders, m.Peer)
		}
	}
	for p := range s.net.Discovery().Catalog().Lost() {
		if slices.Contains(p.Groups(), own.Group) && !p.HasTag(RestoreTag) {
			return false
		}
	}
	return own.Online && !w.storedByProgram() && !slices.ContainsFunc(holders, func(p id.PeerID) bool { return !follows(p) })
}
