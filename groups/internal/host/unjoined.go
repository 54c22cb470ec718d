package host

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

func init() { node.StartGroups = startWithInventory }

// Attach returns the service of a node, and starts it on first use.
func Attach(n *node.Node) (*Service, error) { return node.Attach(n, "groups", Start) }

// startWithInventory implements node.StartGroups.
func startWithInventory(n *node.Node) error {
	s, err := Attach(n)
	if err != nil {
		return err
	}
	s.stores.mu.Lock()
	_, first, err := s.stores.open(n.Storage)
	s.stores.mu.Unlock()
	if first {
		s.background(func() { s.warnOrphans(s.ctx, n.Storage) })
	}
	return err
}

// list returns all inventories. Their fields store, stored and since can be read without the lock.
func (invs *inventories) list() []*inventory {
	invs.mu.Lock()
	defer invs.mu.Unlock()
	return slices.Clone(invs.all)
}

// starting reports whether the application may still be about to join its stored groups.
func (s *Service) starting() bool {
	return s.node.OpeningStored.Load() || slices.ContainsFunc(s.stores.list(), func(inv *inventory) bool { return time.Since(inv.since) < orphanDelay })
}

// UnjoinedGroups implements [node.Node.UnjoinedGroups].
func (s *Service) UnjoinedGroups() []node.StoredGroup { return s.unjoinedGroups(false) }

// unjoinedGroups reads the note of each group that it returns from the store, to omit deleted groups.
func (s *Service) unjoinedGroups(onlyRestored bool) (out []node.StoredGroup) {
	for _, inv := range s.stores.list() {
		orphans, _ := s.stores.orphans(inv.store)
		for _, g := range orphans {
			if onlyRestored && !g.note.Restored {
				continue
			}
			if !g.deletedFrom(inv.store) {
				out = append(out, node.StoredGroup{ID: cmp.Or(g.note.ID, g.id), Name: g.note.Name, Restored: g.note.Restored, Dir: diagnose.StoreDir(inv.store)})
			}
		}
	}
	return out
}

// unusedRestoreNote describes the restored groups that the application has not joined after its start. It is empty if there are none.
func (s *Service) unusedRestoreNote() string {
	if s.starting() {
		return ""
	}
	unused := s.unjoinedGroups(true)
	if len(unused) == 0 {
		return ""
	}
	first := diagnose.Target{Group: unused[0].ID.Short(), Store: unused[0].Dir}
	return fmt.Sprintf("the store holds %s that no program has opened, such as %s: use the same names, secrets and ticket validators "+
		"as the service that was backed up; if that group is not needed, stop the node and run %s",
		humanize.Count(len(unused), "restored group"), names.Label(unused[0].Name, first.Group), first.Command("store delete DIR GROUP --yes"))
}

// listStored returns the groups in the node's stores that no running group uses, and that have no successor. omitUnused
// also omits those that have never had a history.
func (s *Service) listStored(running []*Group, starting, omitUnused bool) (out []capture.StoredGroup, _ error) {
	used := make(map[id.ID]bool)
	for _, g := range running {
		for _, group := range append(allIDs(g.ID(), g.store.former), g.cfg.Predecessor) {
			used[group] = true
		}
	}
	for _, inv := range s.stores.list() {
		all, err := inv.store.(logstore.Lister).Groups()
		if err != nil {
			return nil, fmt.Errorf("list the groups of the store: %w", err)
		}
		for _, group := range slices.DeleteFunc(all, func(g id.ID) bool { return used[g] }) {
			note, err := ReadNote(inv.store, group)
			if err != nil {
				return nil, fmt.Errorf("read the note of group %s: %w", group.Short(), err)
			}
			if note.Replaced || (omitUnused && note.Unused) {
				continue
			}
			out = append(out, capture.StoredGroup{
				ID: cmp.Or(note.ID, group), Name: note.Name,
				Restored: note.Restored, Starting: starting && inv.stored[group],
			})
		}
	}
	return out, nil
}
