package groups

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/node/restoring"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// restoreTxn restores groups atomically. The store marks them as unfinished from before the first write until after the last.
type restoreTxn struct {
	store  logstore.Store
	groups restoring.Groups
	added  []id.ID // groups that no interrupted restore had marked
	staged []*stagedRestore
}

// beginRestore marks the groups. It fails with [ErrStored] if the store has one of them, except from an interrupted restore.
func beginRestore(store logstore.Store, groups restoring.Groups) (*restoreTxn, error) {
	unfinished, err := restoring.Load(store)
	if err != nil {
		return nil, err
	}
	t := &restoreTxn{store: store, groups: groups}
	for _, group := range slices.SortedFunc(maps.Keys(groups), id.ID.Compare) {
		_, interrupted := unfinished[group]
		if !interrupted {
			t.added = append(t.added, group)
		}
		if err := t.prepare(group, interrupted); err != nil {
			if dir := diagnose.StoreDir(store); dir != "" && errors.Is(err, ErrStored) {
				err = fmt.Errorf("%w; use an empty directory, or remove the group with %s", err, diagnose.Command("store delete %s %s --yes", dir, group.Short()))
			}
			return nil, fmt.Errorf("%s: %w", names.Label(groups[group], group.Short()), err)
		}
	}
	return t, restoring.Add(store, groups)
}

// prepare removes the data of an interrupted restore, and checks that the store has no other data of the group.
func (t *restoreTxn) prepare(group id.ID, interrupted bool) error {
	waiting := false // the member has no data, and the restore ends its wait for a history that it has seen
	err := withLog(t.store, group, func(log logstore.Log) error {
		waiting = core.OnlyKnowsHistory(log.Record())
		if waiting {
			return nil
		}
		if interrupted && len(log.Record()) == 0 { // a stored group may have started despite the mark
			return transfer.Forget(log.Images())
		}
		return host.CheckEmpty(log)
	})
	if err == nil && waiting {
		err = host.Forget(t.store, group)
	}
	if err != nil {
		return err
	}
	return checkNotStored(t.store, group)
}

// commit makes all staged groups take effect.
func (t *restoreTxn) commit() (all []BackupInfo, err error) {
	for _, s := range t.staged {
		if err := s.commit(); err != nil {
			return nil, err
		}
		all = append(all, s.info)
	}
	if err := restoring.Remove(t.store, slices.Collect(maps.Keys(t.groups))...); err != nil {
		// The write may have taken effect. Without the marks, an interrupted abort would leave some of the groups.
		if failed := restoring.Add(t.store, t.groups); failed != nil {
			t.staged, t.added = nil, nil
		}
		return nil, err
	}
	return all, nil
}

// abort removes the staged groups. The marks remain if that fails, and so do the marks of an interrupted restore.
func (t *restoreTxn) abort() (err error) {
	for _, s := range t.staged {
		err = errors.Join(err, s.discard())
	}
	if err != nil {
		return err
	}
	return restoring.Remove(t.store, t.added...)
}

// withUnfinished reports the groups of an interrupted restore as unreadable, even if the store has no data for them yet.
func withUnfinished(store logstore.Store, all []StoredGroup) ([]StoredGroup, error) {
	unfinished, err := restoring.Load(store)
	for group, name := range unfinished {
		i, found := slices.BinarySearchFunc(all, group, func(g StoredGroup, group id.ID) int { return g.Group.Compare(group) })
		if !found {
			all = slices.Insert(all, i, StoredGroup{Group: group})
		}
		if all[i].History == "" {
			all[i].Name, all[i].Err = name, restoring.ErrUnfinished
		}
	}
	return all, err
}
