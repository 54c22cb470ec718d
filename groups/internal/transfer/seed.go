package transfer

import (
	"context"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge/rollback"
)

// InitialState is the state that a new history starts with.
type InitialState struct {
	View  View
	ID    id.ID // identifies the state
	Index core.Index
	Time  time.Time        // time of the last command
	Now   func() time.Time // returns the current time of the source group; nil if unknown
}

// Backup is the name in the store of a backup that the group will start from. Snapshots have higher names.
const Backup = 0

// RollbackMeta is the metadata of a stored backup that is read as a [rollback.Reader].
const RollbackMeta = "rollback"

// OpenBackup returns the backup in a group's store, or nil if there is none.
func OpenBackup(store logstore.Images) (logstore.Image, error) {
	if !store.Lasting() {
		return nil, nil
	}
	list, err := store.List()
	if err != nil || len(list) == 0 || list[0] != Backup {
		return nil, err
	}
	return store.Open(Backup)
}

// DescribeBackup identifies a stored backup. It returns nil if the header is unreadable; [Snapshots.Seed] reports that error.
func DescribeBackup(stored logstore.Image) *core.Backup {
	h, err := backup.ReadHeader(content(stored))
	if err != nil {
		return nil
	}
	b := &core.Backup{ID: wire.HistoryID(h.ID[:]), Taken: clock.FromTime(h.Taken)}
	if meta := string(stored.Meta()); meta == RollbackMeta {
		b.Source = h.History // groups.RestoreAll promises that the member joins any history
	}
	return b
}

// DropBackup deletes the backup from the store in the background.
func (s *Snapshots) DropBackup() { s.deleteLater(Backup) }

// Seed writes the initial snapshot of a new history. A [Seeded] event reports the result.
func (s *Snapshots) Seed(m *core.Marker) {
	ctx, cancel := context.WithCancel(s.ctx)
	x := &snapshot{marker: m.ID, name: newName(), cancel: cancel, alwaysStore: true}
	if !s.add(x) {
		cancel()
		return
	}
	s.log.Info("reading the initial state of the group")
	s.work.Go(func() {
		defer cancel()
		state, now, err := s.writeSeed(ctx, x, m)
		if ctx.Err() != nil {
			return // the engine has dropped the snapshot
		}
		if err != nil {
			s.Drop(m.ID)
			s.log.Warn("cannot read the initial state of the group", "err", err)
			s.driver.Notify(Event{Kind: Seeded, ID: m.ID, Err: err})
			return
		}
		s.driver.Notify(Event{Kind: Seeded, ID: m.ID, State: state, Root: x.root, Now: now})
	})
}

func (s *Snapshots) writeSeed(ctx context.Context, x *snapshot, m *core.Marker) (state []byte, now func() time.Time, err error) {
	var from *InitialState
	if p := s.driver.Guard(func() { from, err = s.readSeed(ctx) }); p != nil {
		err = p
	}
	if err != nil {
		return nil, nil, err
	}
	defer s.ReleaseView(from.View)
	if state, err = core.SeedState(m.State, from.ID, from.Index, clock.FromTime(from.Time)); err != nil {
		return nil, nil, err
	}
	_, err = s.write(ctx, x, &core.Marker{ID: m.ID, Index: m.Index, Chunk: m.Chunk, State: state, Trial: m.Trial}, s.InSavedForm(from.View))
	return state, from.Now, err
}

func (s *Snapshots) readSeed(ctx context.Context) (*InitialState, error) {
	backup, err := OpenBackup(s.store)
	if err != nil {
		return nil, err
	}
	var restored io.Reader
	if backup != nil {
		defer backup.Close()
		var done func()
		restored, done = s.startLoad(backup)
		defer done()
		if string(backup.Meta()) == RollbackMeta {
			restored = rollback.Reader{Reader: restored}
		}
	}
	return s.driver.InitialState(ctx, restored)
}
