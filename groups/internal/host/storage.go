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

// relay hands what a log reports to its group, which is made after the log.
type relay struct {
	mu  sync.Mutex // guards all following fields
	to  *Group
	seq uint64 // of the latest report while there was no group
	err error  // the first one
}

func (r *relay) persisted(seq uint64, err error) {
	r.mu.Lock()
	g := r.to
	if g == nil {
		r.seq, r.err = max(r.seq, seq), cmp.Or(r.err, err)
	}
	r.mu.Unlock()
	if g != nil {
		g.persisted(seq, err)
	}
}

// connect has the group hear what was reported so far, and all that will be.
func (r *relay) connect(g *Group) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.to = g; r.seq > 0 || r.err != nil {
		g.persisted(r.seq, r.err)
	}
}

// persisted is called by the store when batches of the group's log are safe, or will not be.
func (g *Group) persisted(seq uint64, err error) {
	g.post(func(b *batch) {
		b.stored = max(b.stored, seq)
		if b.failed == nil {
			b.failed = err
		}
	})
}

// forgetLog makes the log of a group that this node has left empty, so that it does not come back as a member that the
// others have removed.
func (g *Group) forgetLog() {
	if g.store == nil || !g.cfg.Engine.Durable {
		return
	}
	b := logstore.Forget()
	b.Schema = []byte{}
	if _, _, err := g.store.Submit(b); err != nil {
		g.log.Warn("cannot delete the log of a group that was left; at the next start this member learns that it was removed", "err", err)
	}
}

// closeLog ends the use of the log, once the engine is not called any more.
func (g *Group) closeLog() {
	if g.store == nil {
		return
	}
	if err := g.store.Close(); err != nil {
		g.log.Warn("cannot close the log", "err", err)
	}
}

// checkSchema asks whether the commands in the log are those of the program, and returns what the log is to say of
// them. A log with nothing in it says nothing.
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

// keepSchema has the log say of its commands what checkSchema returned, before anything else is written to it.
func keepSchema(log logstore.Log, schema []byte) error {
	if schema == nil || bytes.Equal(schema, log.Schema()) {
		return nil
	}
	_, _, err := log.Submit(logstore.Batch{Schema: schema})
	return err
}

// watchDisk is called with each tick.
func (l *loop) watchDisk(now time.Duration) {
	stalled := time.Duration(0)
	if since := l.State().DiskStalled; since != 0 {
		stalled = now - since
	}
	l.meter.disk.Set(int64(stalled.Seconds()))
}

// reportStalls logs which disks confirm no writes, and which do again: this member's own, and, if it leads, those of
// others.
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

// A group whose key, machine signature or validators were changed is another group, and begins with nothing, while the
// store still holds what the old one had. The inventories of the stores that a node uses tell of that.

// settleTime is how long a program has after its first Join to join all groups of a store before those that are left are
// told of. A group of which the store had nothing tells at once.
const settleTime = 30 * time.Second

// inventory is what a durable store held when the node first used it.
type inventory struct {
	store  logstore.Store
	since  time.Time
	held   []held
	joined map[id.ID]bool
	apart  map[id.ID]bool // results of Service.StoredApart
}

// held is a group in a store, and what that says of it.
type held struct {
	id   id.ID
	note Note
}

func (h held) String() string { return names.Label(h.note.Name, cmp.Or(h.note.ID, h.id).Short()) }

// left returns the groups that this node has not joined.
func (v *inventory) left() (out []held) {
	for _, g := range v.held {
		if !v.joined[g.id] {
			out = append(out, g)
		}
	}
	return out
}

// inventories are those of a node's stores, hardly ever more than one.
type inventories struct {
	mu  sync.Mutex
	all []*inventory
}

// open returns the inventory of a store, nil if it cannot tell what it holds, and whether this is its first use.
func (v *inventories) open(store logstore.Store) (at *inventory, first bool, err error) {
	l, ok := store.(logstore.Lister)
	if !ok || !store.Durable() || !reflect.TypeOf(store).Comparable() {
		return nil, false, nil
	}
	if at = v.of(store); at != nil {
		return at, false, nil
	}
	all, err := l.Groups()
	if err != nil {
		return nil, false, err
	}
	at = &inventory{store: store, since: time.Now(), joined: make(map[id.ID]bool)}
	for _, g := range all {
		note, err := ReadNote(store, g)
		if err != nil {
			return nil, false, err
		}
		at.held = append(at.held, held{g, note})
	}
	v.all = append(v.all, at)
	return at, true, nil
}

// found is what a store had of a group when the node joined it.
type found struct {
	former []Former // ids under which the store may have it, besides the present one
	first  bool     // it is the first group of the store that the node has joined
	fresh  bool     // the store had nothing of it,
	others []held   // but these, which the node has not joined
}

// join notes that a group is joined, and that its predecessor is accounted for, if it has one. former returns the ids
// that it had before, see GroupConfig.
func (v *inventories) join(store logstore.Store, group, predecessor id.ID, former func(held, old []id.ID) []Former) (x found, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	var at *inventory
	if at, x.first, err = v.open(store); err != nil {
		return found{}, err
	}
	var all, old []id.ID
	if at != nil {
		all = slices.AppendSeq(make([]id.ID, 0, len(at.held)), maps.Keys(at.joined))
		for _, g := range at.held {
			if all = append(all, g.id); g.note == (Note{}) && !at.joined[g.id] {
				old = append(old, g.id)
			}
		}
	}
	if former != nil && store.Durable() {
		x.former = former(all, old)
	}
	if at == nil {
		return x, nil
	}
	at.joined[predecessor] = true
	x.fresh = true
	for _, g := range idsOf(group, x.former) {
		at.joined[g] = true
		x.fresh = x.fresh && !slices.ContainsFunc(at.held, func(h held) bool { return h.id == g })
	}
	if x.fresh {
		x.others = at.left()
	}
	return x, nil
}

// others returns the groups that a store holds and this node has not joined, and whether there was time to.
func (v *inventories) others(store logstore.Store) (left []held, settled bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if at := v.of(store); at != nil {
		return at.left(), time.Since(at.since) >= settleTime
	}
	return nil, false
}

func (v *inventories) of(store logstore.Store) *inventory {
	for _, at := range v.all {
		if at.store == store {
			return at
		}
	}
	return nil
}

// tellOrphans warns, once there was time to join them, of the groups of a store that this node has not joined.
func (s *Service) tellOrphans(ctx context.Context, store logstore.Store) {
	timer := time.NewTimer(settleTime)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
		return
	}
	if left, _ := s.stores.others(store); len(left) > 0 {
		s.log.Warn("the store holds "+unjoined(left), "groups", left)
	}
}

// orphans says that there are groups in the store that this node has not joined: at once if this one began with nothing,
// else when there was time to join them.
func (g *Group) orphans() string {
	others, settled := g.svc.stores.others(g.cfg.Storage)
	if len(others) == 0 || !g.fresh && !settled {
		return ""
	}
	if !g.fresh {
		return "the store holds " + unjoined(others)
	}
	return "the store has no log of this group, but holds " + unjoined(others)
}

// unjoined says which groups this node has not joined, and what to do about them.
func unjoined(left []held) string {
	return fmt.Sprintf("%s that this node has not joined, such as %s: the group ID depends on the key, the state machine's signature and the ticket validators. "+
		"To keep a group when its secret or validators change, pass the original values to CreatedWith. "+
		"With the node stopped, mosaik group list shows these groups, and mosaik group delete removes an unneeded group",
		humanize.Count(len(left), "group"), left[0])
}

// The id of a group depends on its key and on the rule by which ids are made. If one of them changes, a store has the
// group under the id that it had before. Its log and snapshots stay there: from then on the store is asked for that id
// at each start, and all else knows the group by its present one. So nothing is copied, and an interruption can lose
// nothing.

// Former is an id that a group had before.
type Former struct {
	ID id.ID

	// Policy is the settings that were part of the id, zero if none were: then the log has them.
	Policy core.Policy
}

// storedGroup is a group in a store, under one of its ids.
type storedGroup struct {
	Former
	log logstore.Log
}

// content is what a store has of a group under one id.
type content uint8

const (
	nothing  content = iota
	promises         // to those that want to found a history
	history          // or the knowledge of one that has removed this member, or a backup to begin with
)

func (x *storedGroup) content() (content, error) {
	images, err := x.log.Images().List()
	switch record := x.log.Record(); {
	case err != nil:
		return nothing, err
	case core.Joined(record) || len(images) > 0:
		return history, nil
	case len(record) > 0:
		return promises, nil
	default:
		return nothing, nil
	}
}

// isEmpty reports whether the group has never had a command, as far as the store shows. Its content is a history.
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

// openLog opens the log of a group under the id that the store has it under. A program that could not find the log may
// have begun another one, so there can be several: the first that has commands counts, and others are those that have
// some too.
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
	by := make(map[content][]*storedGroup)
	for _, x := range all {
		has, err := x.content()
		if err != nil {
			return nil, nil, fmt.Errorf("stored as %s: %w", x.ID.Short(), err)
		}
		by[has] = append(by[has], x)
	}
	if len(by[history]) < 2 {
		return slices.Concat(by[history], by[promises], all)[0], nil, nil
	}
	for _, x := range by[history] {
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
	return cmp.Or(in, by[history][0]), others, nil
}

// idsOf returns all ids of a group, the present one first.
func idsOf(group id.ID, former []Former) []id.ID {
	out := []id.ID{group}
	for _, f := range former {
		out = append(out, f.ID)
	}
	return out
}

// forgetRest removes what the store has of a group that this node has left, besides the log and the snapshots that were
// in use: the note, and all that is there under other ids, which the next Join would find.
func (g *Group) forgetRest() {
	if !g.cfg.Engine.Durable {
		return
	}
	err := ForgetNote(g.cfg.Storage, g.storedAs)
	for _, group := range idsOf(g.cfg.ID, g.former) {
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
		g.log.Warn("cannot delete all that the store has of a group that was left", "err", err)
	}
}

// OpenOffline reads what the log of a stopped member holds. Snapshots that cannot be used stay where they are.
func OpenOffline(log logstore.Log) (*core.Offline, error) { return readOffline(log, nil) }

func readOffline(log logstore.Log, take func(*core.Apply, *transfer.Saved) error) (*core.Offline, error) {
	saved, err := transfer.OpenSaved(keptImages{log.Images()}, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	defer saved.Close()
	if take == nil {
		return core.OpenOffline(log, saved.Engine(), random(), nil)
	}
	return core.OpenOffline(log, saved.Engine(), random(), func(a *core.Apply) error { return take(a, saved) })
}

// ReadOffline is OpenOffline that hands out the state of the group: begin is called once, with what a machine has
// written, and the index and the time of its last command, or with nil if all that there is are commands; then call is,
// with each of those that follow.
func ReadOffline(log logstore.Log, begin func(state io.Reader, index core.Index, at clock.Time) error, call func(it *core.Item, term uint64) error) (*core.Offline, error) {
	begun := false
	return readOffline(log, func(a *core.Apply, saved *transfer.Saved) error {
		if in := a.Install; in != nil {
			state := saved.Open(in.Saved)
			if begun || state == nil {
				return errors.New("the snapshot that the log continues from is missing")
			}
			begun = true
			return begin(state, in.UserIndex, in.Time)
		}
		if !begun {
			begun = true
			if err := begin(nil, 0, 0); err != nil {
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

// keptImages are images that are only read.
type keptImages struct{ logstore.Images }

func (keptImages) Drop(uint64) error { return nil }

// ErrNotEmpty reports a store that has something of a group already.
var ErrNotEmpty = errors.New("the store has the group already")

// Restore returns a writer of the backup that a group of a stopped node is to begin with.
func Restore(log logstore.Log) (logstore.ImageWriter, error) {
	images := log.Images()
	if !images.Lasting() {
		return nil, errors.New("the store keeps nothing")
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

// Forget removes everything that the store of a stopped node has of a group, and closes the log: first goes what makes
// the node a member.
func Forget(log logstore.Log) error {
	images := log.Images()
	b := logstore.Forget()
	b.Schema = []byte{}
	if _, _, err := log.Submit(b); err != nil {
		return err
	}
	if err := log.Close(); err != nil { // which waits for it
		return err
	}
	return transfer.Forget(images)
}
