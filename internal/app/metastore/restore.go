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
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
	"github.com/mosaik-go/mosaik/status"
)

// A backup becomes a run-time collection as follows. The restoring node bootstraps the collection from the backup, as its only
// member. It then stages the definition, so that the storage nodes join and fetch the state. Finally it leaves the group and
// commits the restore; see staging.go.

// RestoreTag marks the peer entry of a node that calls [Store.Restore], so that it is not taken for a program.
const RestoreTag = "mosaik-restore"

const (
	// restorePollInterval is the time between two checks of the storage nodes during a restore.
	restorePollInterval = 200 * time.Millisecond
	// finishTimeout limits each step that commits or discards a restore. Cancellation does not interrupt these steps.
	finishTimeout = 20 * time.Second
)

// ErrRestoreUnfinished reports that the collection may depend on [Restore.Scratch]. A further call of [Store.Restore] with that
// store and the same node identity completes the restore.
var ErrRestoreUnfinished = errors.New("the restore is unfinished")

// Restore describes the restore of one collection.
type Restore struct {
	Key Key
	// Scratch is a durable store that holds the collection until the storage nodes have it.
	Scratch logstore.Store
	// MinSize is a lower bound of the bytes that Load writes, so that a lack of space is detected earlier. It may be zero.
	MinSize int64
	// Load writes the backup into Scratch under a group id; see bridge.Groups.Restore.
	Load func(group id.ID) error
	// Timeout limits the steps whose duration does not depend on the size of the collection.
	Timeout time.Duration
	// Waiting is called repeatedly with a description of what the restore is waiting for.
	Waiting func(string)
}

// Restore creates a collection from a backup, and returns when all reachable storage nodes have it. The collection must not exist,
// and must fit on the disk of each of them. If Restore fails, the collection still does not exist, unless the error wraps
// [ErrRestoreUnfinished] or [groups.ErrOutcomeUnknown]. If this node stops before the commit, the storage nodes discard the collection.
func (s *Store) Restore(ctx context.Context, r Restore) (Definition, error) {
	group, history := s.groupOf(r.Key), ""
	stored, err := groups.InspectStore(ctx, r.Scratch)
	if err != nil {
		return Definition{}, err
	}
	if i := slices.IndexFunc(stored, func(g groups.StoredGroup) bool { return g.Group == group }); i >= 0 {
		history = stored[i].History
	}
	checkCtx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	resume, err := s.checkRestore(checkCtx, r.Key, history)
	if err == nil && !resume {
		err = s.load(ctx, &r)
	}
	var epoch uint64
	if err == nil {
		epoch, err = s.handOver(ctx, &r, resume)
	}
	switch {
	case err != nil && resume:
		return Definition{}, fmt.Errorf("%w: %w", ErrRestoreUnfinished, err)
	case epoch == 0:
		return Definition{}, err
	default:
		return s.finishRestore(ctx, r.Key, epoch, err)
	}
}

// finishRestore commits a staged restore, or aborts it if cause is not nil.
func (s *Store) finishRestore(ctx context.Context, key Key, epoch uint64, cause error) (Definition, error) {
	ctx, cancel := roundtrip.WithTimeout(context.WithoutCancel(ctx), s.net, finishTimeout)
	defer cancel()
	m, err := s.write(ctx)
	switch {
	case err != nil:
	case cause != nil:
		err = s.abortRestore(ctx, m, key, epoch)
	default:
		err = commitRestore(ctx, m, key, epoch)
	}
	if err != nil {
		return Definition{}, errors.Join(cause, fmt.Errorf("%w: %w", ErrRestoreUnfinished, err))
	}
	r, _ := m.Get(key.mapKey())
	switch kept := r.Epoch == epoch && r.exists(); {
	case cause != nil && kept:
		return Definition{}, fmt.Errorf("%w; %w, and a program already uses the collection", cause, ErrRestoreUnfinished)
	case cause != nil:
		s.awaitClosed(ctx, m, key)
		return Definition{}, cause
	case !kept:
		return Definition{}, errDiscarded
	}
	d, err := s.awaitDefinition(ctx, m, key, epoch)
	s.awaitPeers(ctx, m.Version(), nil)
	return d, err
}

// checkRestore discards what an interrupted restore has staged, and fails if the collection cannot be restored. history is the
// history in the scratch store, or empty. resume reports, even with an error, that the collection may be in use with that history:
// programs with a replica do not wait for the commit.
func (s *Store) checkRestore(ctx context.Context, key Key, history string) (resume bool, err error) {
	hasOtherHistory := func(n status.Node) bool {
		h := valueOf(groupIn(&n, s.groupOf(key))).History
		return h != "" && h != history
	}
	if err := s.abortInterrupted(ctx, key); err != nil {
		return history != "", err
	}
	switch d, err := s.Get(ctx, key); {
	case err == nil && d.Source == "flag":
		return false, fmt.Errorf("the %v %w; restore it under another name", key, ErrFlagged)
	case err == nil && (history == "" || slices.ContainsFunc(s.statusOf(ctx, s.storageNodes()), hasOtherHistory)):
		return false, fmt.Errorf("the %v exists; delete it first, or restore it under another name", key)
	case !errors.Is(err, ErrNotFound):
		return history != "", err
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

func (s *Store) awaitOnline(ctx context.Context, replica jsoncollection.Handle, waiting func(string)) error {
	for {
		switch g := replica.Status().Group; {
		case g.Failed != nil || g.Online:
			return g.Failed
		case valueOf(groupIn(new(s.net.Status()), g.Group)).Code == status.CodeRestoreBlocked:
			return errors.New("the collection was created in the meantime")
		case !backoff.Sleep(ctx, restorePollInterval):
			return context.Cause(ctx)
		case len(g.Bonds) == 0 && len(g.Refused) == 0 && g.History == "": // the reason would present the lack of peers as a problem
			waiting("the temporary copy of the collection is starting")
		default:
			waiting(g.Reason)
		}
	}
}

// isRestored reports whether the history of a collection descends from a backup.
func isRestored(group *groups.Status) bool {
	return slices.ContainsFunc(group.Lineage, func(a groups.Ancestor) bool { return a.How == groups.BegunFrom })
}

// handOver opens the collection in the scratch store, stages it, and leaves its group once the storage nodes have joined. The epoch
// is not zero, even with an error, if the definition may exist.
func (s *Store) handOver(ctx context.Context, r *Restore, resume bool) (epoch uint64, err error) {
	// The storage nodes may discard this history while this node is unreachable, so it must never merge with a later one.
	neverMerge := bridge.Groups.WithHistoryRules(grouphistory.Rules{MayMerge: func() bool { return false }}).(groups.Option)
	opts := append(slices.Clone(s.opts.Access), collections.Voter(), collections.ExpectMembers(1), collections.WithStorage(r.Scratch),
		collections.WithGroup(neverMerge))
	replica, err := jsoncollection.KindOf(r.Key.Kind).Replica(s.net, r.Key.Name, opts...)
	if err != nil {
		return 0, err
	}
	defer replica.Close()
	bridge.Collections.Replica(replica).ServeClients(false)
	if err := s.awaitOnline(ctx, replica, r.Waiting); err != nil {
		return 0, err
	}
	stageCtx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	m, err := s.write(stageCtx)
	switch {
	case err != nil:
	case resume:
		existing, _ := m.Get(r.Key.mapKey())
		epoch = existing.Epoch
	case !isRestored(new(replica.Status().Group)) || replica.Status().Group.Leader != s.net.ID():
		err = errors.Join(fmt.Errorf("the %v was created in the meantime", r.Key), bridge.Collections.Replica(replica).Leave(stageCtx))
	default:
		epoch, err = s.stage(stageCtx, m, r.Key, replica)
	}
	if err == nil {
		err = s.awaitJoined(ctx, m, r, epoch, replica.Status().Group.History)
	}
	if err != nil {
		return epoch, err
	}
	leaveCtx, cancel := roundtrip.WithTimeout(context.WithoutCancel(ctx), s.net, finishTimeout)
	defer cancel()
	return epoch, bridge.Collections.Replica(replica).Leave(leaveCtx)
}

// awaitJoined waits until all reachable storage nodes, and at least a quorum, have joined a history. It fails if a disk becomes full.
func (s *Store) awaitJoined(ctx context.Context, m *recordMap, r *Restore, epoch uint64, history string) error {
	group := s.groupOf(r.Key)
	for backoff.Sleep(ctx, restorePollInterval) {
		if now, _ := m.Get(r.Key.mapKey()); now.Epoch > epoch || now.Epoch == epoch && !now.exists() {
			return errDiscarded
		}
		nodes, joined, pending := s.statusOf(ctx, s.storageNodes()), 0, ""
		for _, n := range nodes {
			name := s.net.Discovery().Describe(n.ID)
			switch g := groupIn(&n, group); {
			case slices.ContainsFunc(n.Stores, func(store status.Store) bool { return store.Full }):
				return fmt.Errorf("the %v does not fit: the disk of %s has become full; free space there", r.Key, name)
			case hasJoined(g) && g.History == history:
				joined++
			case valueOf(g).History == "":
				pending = name + " has not joined the collection yet"
			default:
				pending = name + " does not have the collection yet: " + g.Reason
			}
		}
		if pending == "" && joined > m.Status().Group.Voters/2 {
			return nil
		}
		r.Waiting(cmp.Or(pending, "a majority of the nodes does not respond"))
	}
	return context.Cause(ctx)
}

// configOf returns the settings that a collection has stored.
func configOf(replica jsoncollection.Handle) (c Config) {
	s := replica.Status()
	k := jsoncollection.KindOf(s.Kind)
	switch {
	case k.IsLock:
		return c
	case k == jsoncollection.Logs:
		c.KeepFor = milliseconds(s.Log.KeepFor)
		if s.Log.MaxBytes == 0 {
			c.KeepBytes = &s.Log.KeepBytes
		}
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
		c.Policy = policyOf(q.Policy())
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

// holders is like advertisers, but omits restoring nodes. Their entries remain in the catalog after a kill, and their copies never
// merge with a later history.
func (s *Store) holders(group id.ID) (peers []id.PeerID) {
	for p := range s.net.Discovery().Catalog().InGroup(group) {
		if p.ID() != s.net.ID() && !p.HasTag(RestoreTag) {
			peers = append(peers, p.ID())
		}
	}
	return peers
}
