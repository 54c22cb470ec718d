package discovery

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// MaxJoinedGroups is the number of groups that a node can join. Its entry holds [MaxGroups] of them, and its peers fetch
// the others directly from the node. The entries in a [Catalog] list all groups, but those in events do not.
const MaxJoinedGroups = 16384

// Signing the entry takes time proportional to its size, so a node with many groups batches their changes.
const (
	unbatchedGroups    = 64 // up to this number of groups, a change is visible immediately
	minGroupsDelay     = 20 * time.Millisecond
	groupsDelayPerItem = 20 * time.Microsecond
)

// joinedGroups holds the groups of this node. localEntry.sem guards its fields.
type joinedGroups struct {
	names map[id.ID]string
	// previous is the latest result of sorted, and added holds the groups that have been added or renamed since. Both are
	// nil after a removal.
	previous []wire.Named
	added    []id.ID
	// pending is true if the local entry does not reflect names yet.
	pending bool
	// changed signals that pending was set. Its capacity is one.
	changed chan struct{}
}

// AddGroup implements [agent.Agent].
func (na nodeAgent) AddGroup(group id.ID, name string) error {
	return na.local.changeGroups("add a group", func(g *joinedGroups) (bool, error) {
		names := g.names
		name = withName(group, name).Name
		old, known := names[group]
		if known && (name == "" || name == old) {
			return false, nil
		}
		if !known && len(names) == MaxJoinedGroups {
			return false, &LimitError{"groups", len(names) + 1, MaxJoinedGroups}
		}
		if size := na.store.local().Entry.MinSize(min(len(names)+1, MaxGroups)); !known && size > MaxEntryBytes {
			return false, &LimitError{"bytes of the entry", size, MaxEntryBytes}
		}
		names[group] = name
		if g.previous != nil {
			g.added = append(g.added, group)
		}
		return true, nil
	})
}

// RemoveGroups implements [agent.Agent].
func (na nodeAgent) RemoveGroups(groups ...id.ID) error {
	return na.local.changeGroups("remove groups", func(g *joinedGroups) (bool, error) {
		before := len(g.names)
		for _, group := range groups {
			delete(g.names, group)
		}
		g.previous, g.added = nil, nil
		return len(g.names) != before, nil
	})
}

// changeGroups applies a change to the node's groups. change reports whether it has changed anything.
func (le *localEntry) changeGroups(what string, change func(*joinedGroups) (bool, error)) error {
	le.lock()
	defer le.unlock()
	if le.d.closed() {
		return fmt.Errorf("discovery: %s: %w", what, ErrClosed)
	}
	g := &le.groups
	changed, err := change(g)
	if err != nil {
		return fmt.Errorf("discovery: %s: %w", what, err)
	}
	if changed {
		g.pending = true
		le.d.registry.setGroups(maps.Keys(g.names))
	}
	if len(g.names) <= unbatchedGroups {
		return le.updateLocked(what)
	}
	chans.Signal(g.changed)
	return nil
}

// runGroupChanges publishes the batched changes of the node's groups.
func (le *localEntry) runGroupChanges() {
	for chans.Wait(le.d.loopCtx, le.groups.changed) {
		if !backoff.Sleep(le.d.loopCtx, minGroupsDelay+time.Duration(len(le.d.Me().entry().Groups))*groupsDelayPerItem) {
			return
		}
		if err := le.update("update the groups"); err != nil && !le.d.closed() {
			le.d.log.Warn("failed to announce this node's groups", "err", err)
		}
	}
}

// sorted returns the groups in the order of an entry. The result must not be modified.
func (g *joinedGroups) sorted() []wire.Named {
	if g.previous == nil {
		g.added = slices.Collect(maps.Keys(g.names))
	}
	added := make([]wire.Named, len(g.added))
	for i, group := range g.added {
		added[i] = wire.Named{ID: group, Name: g.names[group]}
	}
	g.previous, g.added = wire.MergeNamed(wire.SortNamed(added), g.previous), nil
	return g.previous
}

// setGroups lists as many of the groups as an entry can hold. Groups that are listed already stay listed, because a peer
// sees no others until it has fetched the complete list.
func setGroups(all []wire.Named) edit {
	return func(e *wire.Entry) bool {
		free := MaxGroups
		for _, g := range e.Groups {
			if contains(all, g.ID) {
				free--
			}
		}
		listed := make([]wire.Named, 0, min(len(all), MaxGroups))
		old := e.Groups
		for _, g := range all {
			for len(old) > 0 && old[0].ID.Compare(g.ID) < 0 {
				old = old[1:]
			}
			if len(old) > 0 && old[0].ID == g.ID {
				listed = append(listed, g)
			} else if free > 0 {
				listed, free = append(listed, g), free-1
			}
		}
		e.Groups = listed
		return true
	}
}
