package metastore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/collectionadmin"
)

// A backup becomes a run-time collection as follows. The restoring node bootstraps the collection from the backup, as its only
// member. It then creates the definition, so that the storage nodes join and fetch the state, and finally leaves the group.

// RestoreTag marks the peer entry of a node that calls [Store.Restore], so that it is not taken for a program.
const RestoreTag = "mosaik-restore"

const (
	// restorePollInterval is the time between two checks of the storage nodes during a restore.
	restorePollInterval = 200 * time.Millisecond
	// rollbackTimeout limits the deletion of a collection whose restore has failed.
	rollbackTimeout = 20 * time.Second
)

// ErrRestoreUnfinished reports that the collection depends on [Restore.Scratch]. A further call of [Store.Restore] with that
// store and the same node identity continues.
var ErrRestoreUnfinished = errors.New("the restore is unfinished")

// Restore describes the restore of one collection.
type Restore struct {
	Key Key
	// Scratch is a durable store that holds the collection until the storage nodes have it.
	Scratch logstore.Store
	// Load writes the backup into Scratch under a group id; see groups.RestoreStore.
	Load func(group id.ID) error
	// Timeout limits the steps whose duration does not depend on the size of the collection.
	Timeout time.Duration
	// Waiting is called repeatedly with a description of what the restore is waiting for.
	Waiting func(string)
}

// Restore creates a collection from a backup, and returns when all reachable storage nodes have it. The collection must not exist.
// If Restore fails, it still does not exist, unless the error wraps [ErrRestoreUnfinished].
func (s *Store) Restore(ctx context.Context, r Restore) (Definition, error) {
	group := s.groupOf(r.Key)
	stored, err := groups.InspectStore(ctx, r.Scratch)
	if err != nil {
		return Definition{}, err
	}
	started := slices.ContainsFunc(stored, func(g groups.StoredGroup) bool { return g.Group == group && g.History != "" })
	checkCtx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	exists, err := s.checkRestore(checkCtx, r.Key, started)
	if err != nil && started {
		return Definition{}, fmt.Errorf("%w: %w", ErrRestoreUnfinished, err)
	}
	if err == nil && !exists {
		err = groups.DeleteStored(ctx, r.Scratch, group)
	}
	if err == nil && !exists {
		err = r.Load(group)
	}
	if err != nil {
		return Definition{}, err
	}
	opts := append(slices.Clone(s.opts.Access), collections.Voter(), collections.ExpectMembers(1), collections.WithStorage(r.Scratch))
	replica, err := jsoncollection.KindOf(r.Key.Kind).Replica(s.net, r.Key.Name, opts...)
	if err != nil {
		return Definition{}, err
	}
	defer replica.Close()
	if err := awaitOnline(ctx, replica, r.Waiting); err != nil && exists {
		return Definition{}, fmt.Errorf("%w: %w", ErrRestoreUnfinished, err)
	} else if err != nil {
		return Definition{}, err
	}
	if !isRestored(replica) {
		return Definition{}, fmt.Errorf("the %v was created in the meantime", r.Key)
	}
	d, err := s.handOver(ctx, &r, replica)
	cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rollbackTimeout)
	defer cancel()
	var cleanupErr error
	if err != nil && d.Name != "" {
		_, cleanupErr = s.Delete(cleanupCtx, r.Key)
	}
	if cleanupErr == nil {
		cleanupErr = collectionadmin.Leave(cleanupCtx, replica)
	}
	if cleanupErr != nil {
		return d, errors.Join(err, fmt.Errorf("%w: %w", ErrRestoreUnfinished, cleanupErr))
	}
	return d, err
}

// checkRestore fails if a collection cannot be restored. started reports that an earlier call has bootstrapped it, in which case
// it may exist.
func (s *Store) checkRestore(ctx context.Context, key Key, started bool) (exists bool, err error) {
	switch d, err := s.Get(ctx, key); {
	case err == nil && d.Source == "flag":
		return false, fmt.Errorf("the %v %w; restore it under another name", key, ErrFlagged)
	case err == nil && !started:
		return false, fmt.Errorf("the %v exists; delete it first, or restore it under another name", key)
	case !errors.Is(err, ErrNotFound):
		return err == nil, err
	}
	m, err := s.write(ctx)
	if err != nil {
		return false, err
	}
	_, err = s.await(ctx, func(*view) bool {
		r, _ := m.Get(key.mapKey())
		return r.State == 0 || r.State == stateRemoved
	})
	if err != nil {
		return false, fmt.Errorf("the nodes still keep the deleted %v, because a member is down or a program has it; restore it under another name", key)
	}
	s.awaitClosed(ctx, m, key)
	if s.usedByProgram(key) {
		return false, fmt.Errorf("a program has a replica of the %v; stop it, or restore the collection under another name", key)
	}
	return false, nil
}

func awaitOnline(ctx context.Context, replica jsoncollection.Handle, waiting func(string)) error {
	for {
		switch g := replica.Status().Group; {
		case g.Failed != nil || g.Online:
			return g.Failed
		case !backoff.Sleep(ctx, restorePollInterval):
			return context.Cause(ctx)
		default:
			waiting(g.Reason)
		}
	}
}

// isRestored reports whether the history of a collection descends from a backup.
func isRestored(replica jsoncollection.Handle) bool {
	return slices.ContainsFunc(replica.Status().Group.Lineage, func(a groups.Ancestor) bool { return a.How == groups.BegunFrom })
}

// handOver creates the definition of a restored collection, and waits until the storage nodes have joined the replica. The result
// has a name, even with an error, if the definition may exist.
func (s *Store) handOver(ctx context.Context, r *Restore, replica jsoncollection.Handle) (Definition, error) {
	defineCtx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	m, err := s.write(defineCtx)
	if err == nil {
		err = replica.Strong(defineCtx)
	}
	if err != nil {
		return Definition{}, err
	}
	config, unknown := configOf(replica), Definition{Name: r.Key.Name}
	defined, err := update(defineCtx, m, r.Key, func(rec *record) error {
		switch {
		case rec.exists():
			return errUnchanged
		case rec.State != 0 && rec.State != stateRemoved:
			return fmt.Errorf("the %v is being deleted", r.Key)
		case countOpen(m) >= MaxCollections:
			return ErrTooMany
		}
		rec.revise()
		*rec = record{State: stateCreating, Config: config, Revision: rec.Revision, Applied: rec.Applied, Epoch: rec.Revision}
		return nil
	})
	if err != nil {
		return unknown, err
	}
	group, history := s.groupOf(r.Key), replica.Status().Group.History
	for backoff.Sleep(ctx, restorePollInterval) {
		joined, pending := 0, ""
		for _, n := range s.statusOf(ctx, s.storageNodes()) {
			if g := groupIn(&n, group); hasJoined(g) && g.History == history {
				joined++
			} else {
				pending = s.net.Discovery().Describe(n.ID) + " does not have the collection yet: " + valueOf(g).Reason
			}
		}
		if pending != "" || joined <= m.Status().Group.Voters/2 {
			r.Waiting(pending)
			continue
		}
		d, err := s.awaitDefinition(ctx, m, r.Key, defined.Revision)
		if err != nil {
			return unknown, err
		}
		s.awaitPeers(ctx, m.Version(), nil)
		return d, nil
	}
	return unknown, context.Cause(ctx)
}

// configOf returns the settings that a collection has stored.
func configOf(replica jsoncollection.Handle) (c Config) {
	s := replica.Status()
	k := jsoncollection.KindOf(s.Kind)
	switch {
	case k.IsLock:
		return c
	case k == jsoncollection.Logs:
		c.KeepBytes, c.KeepFor = &s.Log.KeepBytes, milliseconds(s.Log.KeepFor)
	default:
		c.Quota = &s.Quota
	}
	c.Values = ValuesJSON // the nodes correct it if the collection has other types
	if len(s.Values) == 0 {
		c.Values = ValuesUntyped
	}
	if k.HasBound && s.Bound > 0 {
		c.Bound = &s.Bound
	}
	if q, ok := replica.(interface{ Policy() collections.JobPolicy }); ok && s.Jobs.Managed {
		p := q.Policy()
		c.Policy = &Policy{
			MaxAttempts: &p.MaxAttempts, Backoff: milliseconds(p.Backoff), MaxBackoff: milliseconds(p.MaxBackoff), Multiplier: &p.Multiplier,
			Jitter: new(max(p.Jitter, 0)), FailedTTL: milliseconds(p.FailedTTL), MaxFailed: &p.MaxFailed,
			ResultTTL: milliseconds(p.ResultTTL), MaxResultBytes: &p.MaxResultBytes,
		}
	}
	return c
}

// milliseconds is the inverse of duration.
func milliseconds(d time.Duration) *float64 {
	if d == 0 {
		return nil
	}
	return new(float64(d) / float64(time.Millisecond))
}

// restorers returns the peers that are restoring a collection.
func (s *Store) restorers() (peers []id.PeerID) {
	for p := range s.net.Discovery().Catalog().Tagged(RestoreTag) {
		peers = append(peers, p.ID())
	}
	return peers
}
