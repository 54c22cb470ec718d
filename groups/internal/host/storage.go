package host

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/names"
)

// persistNotifier forwards the durability notifications of a log to its group. It buffers them until the group exists,
// because the log is opened first.
type persistNotifier struct {
	mu    sync.Mutex // guards all following fields
	group *Group
	seq   uint64 // highest sequence number reported before the group existed
	err   error  // first error reported before the group existed
}

func (r *persistNotifier) persisted(seq uint64, err error) {
	r.mu.Lock()
	g := r.group
	if g == nil {
		r.seq, r.err = max(r.seq, seq), cmp.Or(r.err, err)
	}
	r.mu.Unlock()
	if g != nil {
		g.persisted(seq, err)
	}
}

// connect delivers the buffered and all future notifications to the group.
func (r *persistNotifier) connect(g *Group) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.group = g; r.seq > 0 || r.err != nil {
		g.persisted(r.seq, r.err)
	}
}

// persisted is called by the store when log batches up to seq are durable, or with an error if they never will be.
func (g *Group) persisted(seq uint64, err error) {
	g.post(func(b *batch) {
		b.persisted = max(b.persisted, seq)
		if b.persistErr == nil {
			b.persistErr = err
		}
	})
}

// deleteLog empties the log after the node has left the group, so that the node does not restart as a removed member.
func (g *Group) deleteLog() {
	if g.store == nil || !g.cfg.Engine.Durable {
		return
	}
	b := logstore.Forget()
	b.Schema = []byte{}
	if _, _, err := g.store.Submit(b); err != nil {
		g.log.Warn("cannot delete the log of a group that was left; at the next start this member learns that it was removed", "err", err)
	}
}

// closeLog closes the log. The engine must have stopped.
func (g *Group) closeLog() {
	if g.store == nil {
		return
	}
	if err := g.store.Close(); err != nil {
		g.log.Warn("cannot close the log", "err", err)
	}
}

// checkSchema checks that the commands in the log match the program, and returns the schema to store. The schema of an
// empty log is ignored.
func checkSchema(cfg *GroupConfig, log logstore.Log) ([]byte, error) {
	if cfg.Schema == nil {
		return nil, nil
	}
	var stored []byte
	if len(log.Record()) > 0 {
		stored = log.Schema()
	}
	return cfg.Schema(stored)
}

// storeSchema writes the schema to the log if it differs from the stored schema. At startup it must precede all other
// writes.
func storeSchema(log logstore.Log, schema []byte) error {
	if schema == nil || bytes.Equal(schema, log.Schema()) {
		return nil
	}
	_, _, err := log.Submit(logstore.Batch{Schema: schema})
	return err
}

// checkDisk runs on each tick and updates the metric for a stalled disk.
func (l *loop) checkDisk(now time.Duration) {
	stalled := time.Duration(0)
	if since := l.State().DiskStalled; since != 0 {
		stalled = now - since
	}
	l.metrics.disk.Set(int64(stalled.Seconds()))
}

// reportStalls logs when the local disk stalls and recovers. The leader also logs stalled disks of other members.
func (l *loop) reportStalls(before, after *State) {
	switch was, is := before.DiskStalled != 0, after.DiskStalled != 0; {
	case is && !was:
		l.log.Warn("the disk does not confirm writes: this member neither leads nor votes until it does", "since", l.Time(after.DiskStalled))
	case was && !is:
		l.log.Info("the disk confirms writes again", "took", (l.svc.now() - before.DiskStalled).Round(Tick))
	}
	stalled := make(map[core.MemberID]bool)
	for _, m := range before.Members {
		stalled[m.ID] = m.Stalled != 0 && before.Leader == after.Leader
	}
	for _, m := range after.Members {
		if m.Stalled != 0 && !stalled[m.ID] && after.Leader == l.svc.node.ID() {
			l.log.Warn("the disk of a member does not confirm writes: it neither leads nor votes until it does", "peer", m.Peer, "since", l.Time(m.Stalled))
		}
	}
}

// Changing the key, the state machine signature or the validators creates a new, empty group, while the store keeps the
// data of the old group. An inventory detects such orphaned groups.

// orphanDelay is how long an application has after its first Join to join all groups in a store. The remaining groups
// are then reported as orphans. A group that is new to the store reports them immediately.
const orphanDelay = 30 * time.Second

// inventory lists the groups that a durable store held when the node first used it.
type inventory struct {
	store        logstore.Store
	since        time.Time
	groups       []inventoryEntry
	joined       map[id.ID]bool
	keepsTypedID map[id.ID]bool // results of Service.KeepsTypedID
}

// inventoryEntry is a group in a store, with its note.
type inventoryEntry struct {
	id   id.ID
	note Note
}

func (h inventoryEntry) String() string {
	return names.Label(h.note.Name, cmp.Or(h.note.ID, h.id).Short())
}

// orphans returns the groups that this node has not joined.
func (v *inventory) orphans() (out []inventoryEntry) {
	for _, g := range v.groups {
		if !v.joined[g.id] {
			out = append(out, g)
		}
	}
	return out
}

// inventories holds the inventories of a node's stores. There is rarely more than one.
type inventories struct {
	mu  sync.Mutex
	all []*inventory
}

// open returns the inventory of a store, or nil if the store cannot list its groups. first reports whether this is the
// first use of the store. The caller must hold mu.
func (v *inventories) open(store logstore.Store) (inv *inventory, first bool, err error) {
	l, ok := store.(logstore.Lister)
	if !ok || !store.Durable() || !reflect.TypeOf(store).Comparable() {
		return nil, false, nil
	}
	if inv = v.find(store); inv != nil {
		return inv, false, nil
	}
	all, err := l.Groups()
	if err != nil {
		return nil, false, err
	}
	inv = &inventory{store: store, since: time.Now(), joined: make(map[id.ID]bool)}
	for _, g := range all {
		note, err := ReadNote(store, g)
		if err != nil {
			return nil, false, err
		}
		inv.groups = append(inv.groups, inventoryEntry{g, note})
	}
	v.all = append(v.all, inv)
	return inv, true, nil
}

// lookupResult describes what a store held of a group when the node joined it.
type lookupResult struct {
	former  []Former         // earlier IDs under which the store may hold the group
	first   bool             // this is the first group that the node has joined in this store
	fresh   bool             // the store had no data of the group
	orphans []inventoryEntry // if fresh is set, the stored groups that the node has not joined
}

// join marks a group and its predecessor, if any, as joined. former is GroupConfig.Former.
func (v *inventories) join(store logstore.Store, group, predecessor id.ID, former func(held, old []id.ID) []Former) (x lookupResult, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	var inv *inventory
	if inv, x.first, err = v.open(store); err != nil {
		return lookupResult{}, err
	}
	var all, old []id.ID
	if inv != nil {
		all = slices.AppendSeq(make([]id.ID, 0, len(inv.groups)), maps.Keys(inv.joined))
		for _, g := range inv.groups {
			if all = append(all, g.id); g.note == (Note{}) && !inv.joined[g.id] {
				old = append(old, g.id)
			}
		}
	}
	if former != nil && store.Durable() {
		x.former = former(all, old)
	}
	if inv == nil {
		return x, nil
	}
	inv.joined[predecessor] = true
	x.fresh = true
	for _, g := range allIDs(group, x.former) {
		inv.joined[g] = true
		x.fresh = x.fresh && !slices.ContainsFunc(inv.groups, func(h inventoryEntry) bool { return h.id == g })
	}
	if x.fresh {
		x.orphans = inv.orphans()
	}
	return x, nil
}

// orphans returns the groups in a store that this node has not joined, and whether orphanDelay has passed.
func (v *inventories) orphans(store logstore.Store) (orphans []inventoryEntry, delayPassed bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if inv := v.find(store); inv != nil {
		return inv.orphans(), time.Since(inv.since) >= orphanDelay
	}
	return nil, false
}

func (v *inventories) find(store logstore.Store) *inventory {
	for _, inv := range v.all {
		if inv.store == store {
			return inv
		}
	}
	return nil
}

// warnOrphans waits for orphanDelay and then logs the groups in a store that this node has not joined.
func (s *Service) warnOrphans(ctx context.Context, store logstore.Store) {
	timer := time.NewTimer(orphanDelay)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
		return
	}
	if orphans, _ := s.stores.orphans(store); len(orphans) > 0 {
		s.log.Warn("the store holds "+describeOrphans(orphans), "groups", orphans)
	}
}

// orphanNote describes the stored groups that this node has not joined. It does so immediately if this group is new to
// the store, and after orphanDelay otherwise.
func (g *Group) orphanNote() string {
	others, delayPassed := g.svc.stores.orphans(g.cfg.Storage)
	if len(others) == 0 || !g.fresh && !delayPassed {
		return ""
	}
	if !g.fresh {
		return "the store holds " + describeOrphans(others)
	}
	return "the store has no log of this group, but holds " + describeOrphans(others)
}

// describeOrphans describes groups that this node has not joined and what to do about them.
func describeOrphans(orphans []inventoryEntry) string {
	return fmt.Sprintf("%s that this node has not joined, such as %s: the group ID depends on the key, the state machine's signature and the ticket validators. "+
		"To keep a group when its secret or validators change, pass the original values to CreatedWith. "+
		"With the node stopped, mosaik store list shows these groups, and mosaik store delete removes an unneeded group",
		humanize.Count(len(orphans), "group"), orphans[0])
}

// A group's ID depends on its key and on the rule that derives IDs. If either changes, the store still holds the group
// under its former ID. The log and the snapshots stay under that ID, and all other components use the current ID. No
// data is copied, so an interruption cannot lose any.

// Former is an earlier ID of a group.
type Former struct {
	ID id.ID

	// Policy holds the settings that were part of the ID. It is zero if the settings are in the log.
	Policy core.Policy
}

// storedGroup is the log of a group under one of its IDs.
type storedGroup struct {
	Former
	log logstore.Log
}

// storedContent classifies what a store holds of a group under one ID.
type storedContent uint8

const (
	storedNothing  storedContent = iota
	storedPromises               // only promises from a bootstrap ballot
	storedHistory                // a history, the record of a removal from a history, or a backup
)

func (x *storedGroup) content() (storedContent, error) {
	images, err := x.log.Images().List()
	switch record := x.log.Record(); {
	case err != nil:
		return storedNothing, err
	case core.Joined(record) || len(images) > 0:
		return storedHistory, nil
	case len(record) > 0:
		return storedPromises, nil
	default:
		return storedNothing, nil
	}
}

// isEmpty reports whether the stored history has never had a command. The content must be storedHistory.
func (x *storedGroup) isEmpty() (bool, error) {
	backup, err := transfer.OpenBackup(x.log.Images())
	if err != nil {
		return false, err
	}
	if backup != nil {
		return false, backup.Close()
	}
	o, err := OpenOffline(x.log)
	if err != nil {
		return false, err
	}
	s := o.Status()
	return s.Last > 0 && s.Commands == 0, nil
}

// openLog opens the log of a group under the ID that the store uses. There can be several logs, because a program that
// did not find the old log may have started a new log. openLog returns the first log that has commands, and the IDs of
// the other logs that have commands.
func openLog(cfg *GroupConfig, former []Former, notify func(uint64, error)) (in *storedGroup, others []id.ID, err error) {
	var all []*storedGroup
	defer func() {
		for _, x := range all {
			if err != nil || x != in {
				err = errors.Join(err, x.log.Close())
			}
		}
	}()
	for _, f := range append([]Former{{ID: cfg.ID}}, former...) {
		log, err := cfg.Storage.Open(f.ID, notify)
		if err != nil {
			return nil, nil, err
		}
		all = append(all, &storedGroup{f, log})
	}
	if len(all) == 1 {
		return all[0], nil, nil
	}
	by := make(map[storedContent][]*storedGroup)
	for _, x := range all {
		has, err := x.content()
		if err != nil {
			return nil, nil, fmt.Errorf("stored as %s: %w", x.ID.Short(), err)
		}
		by[has] = append(by[has], x)
	}
	if len(by[storedHistory]) < 2 {
		return slices.Concat(by[storedHistory], by[storedPromises], all)[0], nil, nil
	}
	for _, x := range by[storedHistory] {
		switch empty, err := x.isEmpty(); {
		case err != nil:
			return nil, nil, fmt.Errorf("stored as %s: %w", x.ID.Short(), err)
		case empty:
		case in == nil:
			in = x
		default:
			others = append(others, x.ID)
		}
	}
	return cmp.Or(in, by[storedHistory][0]), others, nil
}

// allIDs returns all IDs of a group, starting with the current ID.
func allIDs(group id.ID, former []Former) []id.ID {
	out := []id.ID{group}
	for _, f := range former {
		out = append(out, f.ID)
	}
	return out
}

// deleteLeftovers deletes the remaining data after the node has left the group: the note, and everything stored under
// other IDs, which the next Join would otherwise find.
func (g *Group) deleteLeftovers() {
	if !g.cfg.Engine.Durable {
		return
	}
	err := ForgetNote(g.cfg.Storage, g.storedAs)
	for _, group := range allIDs(g.cfg.ID, g.former) {
		if group == g.storedAs || len(g.former) == 0 {
			continue
		}
		log, failed := g.cfg.Storage.Open(group, func(uint64, error) {})
		if failed == nil {
			failed = errors.Join(Forget(log), ForgetNote(g.cfg.Storage, group))
		}
		err = errors.Join(err, failed)
	}
	if err != nil {
		g.log.Warn("cannot delete all stored data of a group that was left", "err", err)
	}
}

// OpenOffline reads the log of a stopped member. It does not delete unreadable snapshots.
func OpenOffline(log logstore.Log) (*core.Offline, error) { return readOffline(log, nil) }

func readOffline(log logstore.Log, onApply func(*core.Apply, *transfer.Saved) error) (*core.Offline, error) {
	saved, err := transfer.OpenSaved(readOnlyImages{log.Images()}, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	defer saved.Close()
	if onApply == nil {
		return core.OpenOffline(log, saved.Engine(), random(), nil)
	}
	return core.OpenOffline(log, saved.Engine(), random(), func(a *core.Apply) error { return onApply(a, saved) })
}

// ReadOffline is like OpenOffline but also replays the state of the group. It calls start once with the snapshot and
// the index and time of its last command, or with a nil reader if there is no snapshot. It then calls call for each
// later item.
func ReadOffline(log logstore.Log, start func(state io.Reader, index core.Index, at clock.Time) error, call func(it *core.Item, term uint64) error) (*core.Offline, error) {
	started := false
	return readOffline(log, func(a *core.Apply, saved *transfer.Saved) error {
		if in := a.Install; in != nil {
			state := saved.Open(in.Saved)
			if started || state == nil {
				return errors.New("the snapshot that the log continues from is missing")
			}
			started = true
			return start(state, in.UserIndex, in.Time)
		}
		if !started {
			started = true
			if err := start(nil, 0, 0); err != nil {
				return err
			}
		}
		for i := range a.Items {
			if err := call(&a.Items[i], a.Term); err != nil {
				return err
			}
		}
		return nil
	})
}

// readOnlyImages is a snapshot store that ignores deletions.
type readOnlyImages struct{ logstore.Images }

func (readOnlyImages) Drop(uint64) error { return nil }

// ErrNotEmpty reports that a store already holds data of a group.
var ErrNotEmpty = errors.New("the store already has the group")

// Restore returns a writer for the backup that a group will start from. The node must be stopped.
func Restore(log logstore.Log) (logstore.ImageWriter, error) {
	images := log.Images()
	if !images.Lasting() {
		return nil, errors.New("the store is not durable")
	}
	list, err := images.List()
	if err != nil {
		return nil, err
	}
	if len(log.Record()) > 0 || len(list) > 0 {
		return nil, ErrNotEmpty
	}
	return images.Create(transfer.Backup)
}

// Forget deletes all data of a group from the store of a stopped node and closes the log. It deletes the membership
// record first.
func Forget(log logstore.Log) error {
	images := log.Images()
	b := logstore.Forget()
	b.Schema = []byte{}
	if _, _, err := log.Submit(b); err != nil {
		return err
	}
	if err := log.Close(); err != nil { // waits for the batch
		return err
	}
	return transfer.Forget(images)
}
