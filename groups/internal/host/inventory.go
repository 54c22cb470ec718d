package host

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// Changing the key, the state machine signature or the validators changes the group ID, while the store keeps the
// data under the old ID. An inventory detects such orphaned groups.

// orphanDelay is how long an application has after its first Join to join all groups in a store. The remaining groups
// are then reported as orphans.
const orphanDelay = 30 * time.Second

// inventory lists the groups that a durable store held when the node first used it.
type inventory struct {
	store        logstore.Store
	since        time.Time // time of the first use
	groups       []inventoryEntry
	stored       map[id.ID]bool // IDs of groups
	held         []id.ID        // IDs in stored or joined; never nil
	withoutNote  []id.ID        // IDs of the groups that have no note
	joined       map[id.ID]bool // IDs that the node has joined, including former IDs and predecessors
	keepsTypedID map[id.ID]bool // results of Service.KeepsTypedID
}

// inventoryEntry is a group in a store, with its note.
type inventoryEntry struct {
	id   id.ID
	note Note
}

func (e inventoryEntry) String() string {
	return names.Label(e.note.Name, cmp.Or(e.note.ID, e.id).Short())
}

// deletedFrom reports whether the group is known to have been deleted since the inventory was made. It reads the store.
func (e inventoryEntry) deletedFrom(store logstore.Store) bool {
	note, err := ReadNote(store, e.id)
	return err == nil && note != e.note && note == (Note{})
}

func (inv *inventory) markJoined(group id.ID) {
	if !inv.joined[group] && !inv.stored[group] {
		inv.held = append(inv.held, group)
	}
	inv.joined[group] = true
}

// orphans returns the groups that this node has not joined.
func (inv *inventory) orphans() (out []inventoryEntry) {
	for _, g := range inv.groups {
		if !inv.joined[g.id] {
			out = append(out, g)
		}
	}
	return out
}

// inventories holds the inventories of a node's stores. There is rarely more than one.
type inventories struct {
	reading sync.Mutex // held while a new store is read; lock it before mu

	mu  sync.Mutex // guards all; not held during I/O, because the loops and the status need it
	all []*inventory
}

// open returns the inventory of a store, or nil if the store cannot list its groups. first reports whether this is the
// first use of the store. The caller must hold mu, which open releases while it reads the store.
func (invs *inventories) open(store logstore.Store) (inv *inventory, first bool, err error) {
	l, ok := store.(logstore.Lister)
	if !ok || !store.Durable() || !reflect.TypeOf(store).Comparable() { // the lookup compares stores
		return nil, false, nil
	}
	inv = invs.find(store)
	if inv != nil {
		return inv, false, nil
	}
	invs.mu.Unlock()
	defer invs.mu.Lock()
	return invs.read(store, l)
}

// read adds the inventory of a store, unless a concurrent call has done so. It returns the same results as open.
func (invs *inventories) read(store logstore.Store, l logstore.Lister) (inv *inventory, first bool, err error) {
	invs.reading.Lock()
	defer invs.reading.Unlock()
	invs.mu.Lock()
	inv = invs.find(store)
	invs.mu.Unlock()
	if inv != nil {
		return inv, false, nil
	}
	all, err := l.Groups()
	if err != nil {
		return nil, false, err
	}
	inv = &inventory{store: store, since: time.Now(), joined: make(map[id.ID]bool), stored: make(map[id.ID]bool), held: append([]id.ID{}, all...)}
	for _, g := range all {
		note, err := ReadNote(store, g)
		if err != nil {
			return nil, false, err
		}
		inv.groups = append(inv.groups, inventoryEntry{g, note})
		inv.stored[g] = true
		if note == (Note{}) {
			inv.withoutNote = append(inv.withoutNote, g)
		}
	}
	invs.mu.Lock()
	defer invs.mu.Unlock()
	invs.all = append(invs.all, inv)
	return inv, true, nil
}

// lookupResult describes what a store held of a group when the node joined it.
type lookupResult struct {
	former []Former // earlier IDs under which the store may hold the group
	first  bool     // this is the first group that the node has joined in this store
}

// join marks a group and its predecessor, if any, as joined. former is GroupConfig.Former.
func (invs *inventories) join(store logstore.Store, group, predecessor id.ID, former func(held, old []id.ID) []Former) (x lookupResult, err error) {
	invs.mu.Lock()
	defer invs.mu.Unlock()
	var inv *inventory
	if inv, x.first, err = invs.open(store); err != nil {
		return lookupResult{}, err
	}
	var all, old []id.ID
	if inv != nil {
		all = slices.Clip(inv.held)
		old = slices.DeleteFunc(slices.Clone(inv.withoutNote), func(g id.ID) bool { return inv.joined[g] })
	}
	if former != nil && store.Durable() {
		x.former = former(all, old)
	}
	if inv == nil {
		return x, nil
	}
	inv.markJoined(predecessor)
	for _, g := range allIDs(group, x.former) {
		inv.markJoined(g)
	}
	return x, nil
}

// orphans returns the groups in a store that this node has not joined, and whether orphanDelay has passed.
func (invs *inventories) orphans(store logstore.Store) (orphans []inventoryEntry, delayPassed bool) {
	invs.mu.Lock()
	defer invs.mu.Unlock()
	if inv := invs.find(store); inv != nil {
		return inv.orphans(), time.Since(inv.since) >= orphanDelay
	}
	return nil, false
}

// isOrphan reports whether the node has neither joined nor deleted an entry of a store's inventory.
func (invs *inventories) isOrphan(store logstore.Store, e inventoryEntry) bool {
	invs.mu.Lock()
	joined := invs.find(store).joined[e.id]
	invs.mu.Unlock()
	return !joined && !e.deletedFrom(store)
}

func (invs *inventories) find(store logstore.Store) *inventory {
	for _, inv := range invs.all {
		if inv.store == store {
			return inv
		}
	}
	return nil
}

// warnOrphans waits for orphanDelay and then logs the groups in a store that this node has not joined.
func (s *Service) warnOrphans(ctx context.Context, store logstore.Store) {
	if !backoff.Sleep(ctx, orphanDelay) {
		return
	}
	for s.node.OpeningStored.Load() {
		if !backoff.Sleep(ctx, orphanDelay) {
			return
		}
	}
	if orphans, _ := s.stores.orphans(store); len(orphans) > 0 {
		s.log.Warn("the store holds "+describeOrphans(store, orphans), "groups", orphans)
	}
}

// orphanNote describes the stored groups that this node has not joined within orphanDelay.
func (gs *groupStore) orphanNote() string {
	others, delayPassed := gs.svc.stores.orphans(gs.cfg.Storage)
	mayStillJoin := !delayPassed || gs.svc.node.OpeningStored.Load()
	if len(others) == 0 || mayStillJoin {
		return ""
	}
	return "the store holds " + describeOrphans(gs.cfg.Storage, others)
}

// describeOrphans describes groups that this node has not joined and what to do about them.
func describeOrphans(store logstore.Store, orphans []inventoryEntry) string {
	first := diagnose.Target{Group: orphans[0].id.Short(), Store: diagnose.StoreDir(store)}
	return fmt.Sprintf("%s that this node has not joined, such as %s: the group ID depends on the key, the state machine's signature and the ticket validators. "+
		"To keep a group when its secret or validators change, pass the original values to CreatedWith. "+
		"With the node stopped, %s shows these groups, and %s removes that group if it is not needed",
		humanize.Count(len(orphans), "group"), orphans[0], first.Command("store list DIR"), first.Command("store delete DIR GROUP --yes"))
}
