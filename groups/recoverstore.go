package groups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// StoredGroup describes a group in the durable store of a stopped node.
type StoredGroup struct {
	// Group is the id under which the store keeps the group.
	Group id.ID
	// Known is the id that nodes use for the group. It is zero if the node last joined with a release that does not
	// record it.
	Known id.ID
	// Name is the name of the group (see [WithName]), or the kind and name of a collection. It is recorded together
	// with Known.
	Name string
	// Schema is the codec and type of the commands, if the store records them.
	Schema string
	// Self is the id of the node, or zero if the log does not record it.
	Self PeerID
	// History is the short name of the history, as in [Status]. It is empty if the node is not part of a history.
	History string
	// Lineage lists the ancestors of the history, newest first.
	Lineage []Ancestor
	// Members is the membership that the log shows as committed. Reachable and LastSeen are not set.
	Members []Member
	// Term is the Raft term of the last log entry.
	Term uint64
	// Last is the Raft index of the last log entry.
	Last uint64
	// Committed is the number of commands that are known to be committed.
	Committed Index
	// Commands is the number of commands in the whole log.
	Commands Index
	// Plan describes what [RecoverStore] would do. It is valid if Why is empty.
	Plan Plan
	// Why explains why the group needs no recovery or cannot be recovered.
	Why string
	// RecoverIfCopy is true if the node is a quorum by itself, so that the group needs [RecoverStore] only if the store
	// is an older copy, such as a volume snapshot. Why is also set, because a log does not show whether it is a copy.
	// RecoverIfCopy is false from a recovery until the node has run the group again.
	RecoverIfCopy bool
	// Err is the error from reading the log, if any.
	Err error

	// Backup describes the backup from which the group will be bootstrapped when the node starts, or is nil if there is
	// none. See [RestoreAll].
	Backup *BackupInfo
}

// InspectStore describes the groups in a durable store, without modifying it. The store must not be in use by a node.
// Open it with pebble.Open, which fails if it is in use.
func InspectStore(ctx context.Context, store logstore.Store) ([]StoredGroup, error) {
	const op = "groups: inspect store"
	l, ok := store.(logstore.Lister)
	if !ok {
		return nil, fmt.Errorf("%s: a %T cannot list its groups", op, store)
	}
	all, err := l.Groups()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", op, err)
	}
	var out []StoredGroup
	for _, g := range all {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%s: %w", op, context.Cause(ctx))
		}
		s := StoredGroup{Group: g}
		note, err := host.ReadNote(store, g)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", op, err)
		}
		s.Known, s.Name = note.ID, note.Name
		if err := withOfflineLog(store, g, func(o *core.Offline, l logstore.Log) error { s.fill(o, l); return nil }); err != nil {
			s.Err = err
		}
		out = append(out, s)
	}
	out, err = withUnfinished(store, out)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", op, err)
	}
	return out, nil
}

// RecoverStore is the offline counterpart of [Group.Recover]. It modifies the store of a stopped node so that the node
// continues without the other voters. plan must come from [InspectStore], and RecoverStore fails if the log has changed
// since then.
//
// It is the last resort for a group whose other voters are permanently lost. When the node restarts, it is the only
// voter, and keeps its whole log, including uncommitted entries. Other nodes then join it. Members of the old history
// also join if they have no quorum and their logs have no additional entries.
//
// Recover only one node: the node whose log has the highest term and, within that term, the highest index. If several
// nodes are recovered, or if the lost voters return, the group has several histories, and
// [Group.Recover] describes what happens when they meet.
//
// RecoverStore also accepts a group with [StoredGroup.RecoverIfCopy]. The group keeps all its commands and starts a new
// history, so that watchers get a reset instead of keeping changes that the copy lacks. For any other group whose Why is
// set, RecoverStore returns an error.
//
// The change is atomic, even if the process is interrupted. After an error the store is unchanged, unless the error
// came from the disk. In that case, inspect the store again.
func RecoverStore(ctx context.Context, store logstore.Store, plan StoredGroup) error {
	op := "groups: recover " + plan.Group.Short()
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("%s: %w", op, context.Cause(ctx))
	case plan.Err != nil:
		return fmt.Errorf("%s: %w", op, plan.Err)
	case !plan.RecoverIfCopy && (plan.Why != "" || !plan.Plan.Needed):
		return fmt.Errorf("%s: there is nothing to recover: %s", op, plan.Why)
	}
	err := withOfflineLog(store, plan.Group, func(o *core.Offline, l logstore.Log) error {
		var now StoredGroup
		now.fill(o, l)
		if now.History != plan.History || now.Last != plan.Last || now.Term != plan.Term {
			return errors.New("the log has changed since the plan was made")
		}
		o.SetWall(clock.FromTime(time.Now()))
		return o.Fork()
	})
	if err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return nil
}

// withOfflineLog is like withLog, and also passes the loaded Raft state to use.
func withOfflineLog(store logstore.Store, group id.ID, use func(*core.Offline, logstore.Log) error) error {
	return withLog(store, group, func(log logstore.Log) error {
		o, err := host.OpenOffline(log)
		if err != nil {
			return err
		}
		return use(o, log)
	})
}

// withLog opens the log of a group, calls use, and returns once the changes made by use are durable.
func withLog(store logstore.Store, group id.ID, use func(logstore.Log) error) error {
	failed := make(chan error, 1)
	log, err := store.Open(group, func(_ uint64, err error) {
		if err != nil {
			select {
			case failed <- err:
			default:
			}
		}
	})
	if err != nil {
		return err
	}
	err = errors.Join(use(log), log.Close()) // Close waits for submitted writes
	select {
	case cause := <-failed:
		err = errors.Join(err, cause)
	default:
	}
	return err
}

// fill sets the fields of s from a log.
func (s *StoredGroup) fill(o *core.Offline, l logstore.Log) {
	s.Backup, s.Err = storedBackup(l)
	x := o.Status()
	if storedSchema, err := decodeSchema(l.Schema()); err == nil {
		s.Schema = storedSchema.String()
	}
	s.Self, s.History, s.Lineage = x.Self, host.HistoryName(x.HistoryID), lineage(x.Absorbed, &x.Ancestry)
	s.Term, s.Last, s.Committed, s.Commands, s.Why = x.Term, x.Last, Index(x.Committed), Index(x.Commands), x.Reason
	s.RecoverIfCopy = x.RecoverIfCopy
	for _, m := range x.Members {
		s.Members = append(s.Members, Member{Peer: m.Peer, Preference: Preference(m.Preference), Voter: m.Voter, Durable: m.Durable})
	}
	if p := x.Plan; p != nil {
		s.Plan = Plan{Needed: p.Needed, History: s.History, Founder: p.Forker, Lossless: p.Lossless}
		for _, v := range p.Survivors {
			s.Plan.Survivors = append(s.Plan.Survivors, survivor(v))
		}
		for _, m := range p.Missing {
			s.Plan.Missing = append(s.Plan.Missing, Missing{Peer: m.Peer, Why: m.Reason, Dead: m.Dead})
		}
	}
}
