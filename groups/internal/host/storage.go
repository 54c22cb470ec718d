package host

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// persistNotifier forwards the durability notifications of a log to its group. It buffers them until the group exists,
// because the log is opened first.
type persistNotifier struct {
	mu    sync.Mutex // guards all following fields
	group *Group
	seq   uint64 // highest sequence number reported before the group existed
	err   error  // first error reported before the group existed
}

func (n *persistNotifier) persisted(seq uint64, err error) {
	n.mu.Lock()
	g := n.group
	if g == nil {
		n.seq, n.err = max(n.seq, seq), cmp.Or(n.err, err)
	}
	n.mu.Unlock()
	if g != nil {
		g.persisted(seq, err)
	}
}

// connect delivers the buffered and all future notifications to the group.
func (n *persistNotifier) connect(g *Group) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.group = g
	if n.seq > 0 || n.err != nil {
		g.persisted(n.seq, n.err)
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

// groupStore is the data of one group in the node's store: its log, its notes and its temporary files. The log
// and the notes are kept under the same ID, which may be a former ID of the group.
type groupStore struct {
	// The following fields are constant once the group is in use.

	cfg      *GroupConfig
	svc      *Service
	logger   *slog.Logger
	log      logstore.Log // the engine's log, which the driver closes; nil in tests
	storedAs id.ID        // ID of the group in the store
	former   []Former     // earlier IDs of the group
	keeper   *storeKeeper // nil unless the store is durable
	unjoined bool         // the log held no history when the node joined

	upkeep upkeep
	damage damage

	note      atomic.Pointer[Note] // latest note, which may not be written yet; nil if it is unknown
	noteMu    sync.Mutex           // held by saveLatest
	noteDirty atomic.Bool          // a goroutine is about to write note
	idChanged atomic.Bool          // the group's ID has changed, and it has not been online since

	unwrittenSeen atomic.Pointer[[]core.SeenStore] // the latest list while a goroutine is writing, or nil
}

// closeLog closes the log. The engine must have stopped.
func (gs *groupStore) closeLog() {
	if gs.log == nil {
		return
	}
	if err := gs.log.Close(); err != nil {
		gs.logger.Warn("cannot close the log", "err", err)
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
	switch wasStalled, ok := before.DiskStalled != 0, after.DiskStalled != 0; {
	case ok && !wasStalled:
		l.log.Warn("the disk does not confirm writes: this member neither leads nor votes until it does", "since", l.Time(after.DiskStalled))
	case wasStalled && !ok:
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

func (g *storedGroup) content() (storedContent, error) {
	images, err := g.log.Images().List()
	switch record := g.log.Record(); {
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
func (g *storedGroup) isEmpty() (bool, error) {
	backup, err := transfer.OpenBackup(g.log.Images())
	if err != nil {
		return false, err
	}
	if backup != nil {
		return false, backup.Close()
	}
	o, err := OpenOffline(g.log)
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

// delete closes the log and deletes the group's data after the node has left the group, so that the node does not
// restart as a removed member. This includes the data under other IDs, which the next Join would otherwise find.
func (gs *groupStore) delete() {
	if gs.log == nil || !gs.cfg.Engine.Durable {
		gs.closeLog()
		return
	}
	err := forgetOpen(gs.cfg.Storage, gs.storedAs, gs.log)
	for _, group := range allIDs(gs.cfg.ID, gs.former) {
		if group != gs.storedAs {
			err = errors.Join(err, Forget(gs.cfg.Storage, group))
		}
	}
	if err != nil {
		gs.logger.Warn("cannot delete all stored data of a group that was left; stop the node and run "+
			gs.cfg.Engine.Target.Command("store delete DIR GROUP --yes"), "err", err)
	}
}
