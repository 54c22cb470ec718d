package groups

import (
	"context"
	"fmt"
	"io"
	"time"

	format "github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/id"
)

// ErrBadBackup indicates that the input is corrupt, truncated or not a backup. No part of the input was used.
var ErrBadBackup = format.ErrFormat

// Backup writes the state of the group to w and returns the index of the last command in the backup. The backup
// includes every command that was acknowledged on any member before the call. The group keeps accepting commands during
// the backup. The state machine must be a [Snapshotter].
//
// Any member, including an observer, can write a backup. Backup gets the current index from the leader as a [Strong]
// query does, and can fail with the same errors. If Backup fails or ctx is done, the partial output is rejected when it
// is read.
//
// [StartFrom] with [BackupIn] bootstraps a group from a backup. A backup contains only the state, including its [Parts], and
// not the members, votes or keys. To save several groups at one point in time, use package groups/backup.
func (g *handle) Backup(ctx context.Context, w io.Writer) (Index, error) {
	const op = "groups: backup"
	if err := g.checkUsable(ctx); err != nil {
		return 0, notApplied(op, err)
	}
	if !g.snapshots {
		return 0, notApplied(op, ErrNotSnapshotter)
	}
	started := time.Now()
	view, index, err := g.currentView(ctx, op)
	if err != nil {
		return 0, err
	}
	if err := writeBackup(ctx, g.host, g.network, g.schema, view, index, id.Random(), w); err != nil {
		return 0, fmt.Errorf("%s: %w", op, err)
	}
	g.host.RecordBackup(started)
	return index, nil
}

// writeLocalBackup writes the state that this member has applied, which needs no leader.
func writeLocalBackup(ctx context.Context, g *host.Group, a untypedAdapter, network id.ID, own schema, w io.Writer) error {
	var view View
	var index Index
	var failed error
	err := g.RunOnApplier(ctx, func() {
		index = a.lastIndex()
		view, failed = a.Peek()
	})
	switch {
	case err != nil:
		return err
	case failed != nil:
		return fmt.Errorf("%w: %w", host.ErrSnapshotFailed, failed)
	case view == nil:
		return fmt.Errorf("%w: it returned no view", host.ErrSnapshotFailed)
	}
	return writeBackup(ctx, g, network, own, view, index, id.Random(), w)
}

// writeBackup writes view to w in the backup format and releases the view.
func writeBackup(ctx context.Context, g *host.Group, network id.ID, own schema, view View, index Index, name id.ID, w io.Writer) error {
	view = g.InSavedForm(view)
	defer g.ReleaseView(view)
	return writeState(ctx, backupHeader(g, network, own, index, name), view, transfer.PartsOf(view), w)
}

// backupHeader describes the state of the current history after the command with the given index.
func backupHeader(g *host.Group, network id.ID, own schema, index Index, name id.ID) *format.Header {
	return &format.Header{
		ID: name, Network: network, Group: g.ID(), Name: g.Name(), Signature: own.signature, History: host.HistoryName(g.State().HistoryID),
		Index: uint64(index), State: true, Commands: own.String(), Schema: own.encode(), Taken: time.Now().UTC(), Time: g.Clock.Now(),
	}
}

// backupHeaderFunc returns the function with which package host describes a state for a backup of several groups.
func backupHeaderFunc(network id.ID, own *schema) func(*host.Group, uint64) *format.Header {
	return func(g *host.Group, index uint64) *format.Header {
		return backupHeader(g, network, *own, Index(index), id.Random())
	}
}

// writeState writes a backup of a view and its parts, which may be nil. It deletes each part from set once it is
// written, so that a long backup does not retain the files that the state machine deletes in the meantime.
func writeState(ctx context.Context, h *format.Header, view View, set *parts.Set, w io.Writer) (err error) {
	var refs []snap.PartRef
	if set != nil {
		if refs, err = set.Refs(ctx); err != nil {
			return err
		}
	}
	h.Parts = len(refs)
	out, err := format.NewWriter(w, h)
	if err != nil {
		return err
	}
	for _, ref := range refs {
		if err := out.WritePart(ref, func(w io.Writer) error { return set.Copy(ctx, w, ref.Key) }); err != nil {
			return err
		}
		set.Delete(ref.Key)
	}
	if err := transfer.WriteView(ctx, catchPanic, view, out); err != nil {
		return err
	}
	return out.Close()
}

// currentView returns a view of the state that includes all commands acknowledged before the call.
func (g *handle) currentView(ctx context.Context, op string) (view View, index Index, err error) {
	for {
		resets := g.state.resetCount()
		if err := g.awaitReadIndex(ctx, op, nil); err != nil {
			return nil, 0, err
		}
		current := false
		var failed error
		err := g.host.RunOnApplier(ctx, func() {
			current = g.state.resetCount() == resets
			if current { // retry if the member was reset
				index = g.state.lastIndex()
				view, failed = g.state.Peek()
			}
		})
		switch {
		case err != nil:
			return nil, 0, g.queryWaitError(op, err)
		case failed != nil:
			return nil, 0, fmt.Errorf("%s: the state machine's Snapshot: %w", op, failed)
		case current && view == nil:
			return nil, 0, fmt.Errorf("%s: the state machine's Snapshot returned no view", op)
		case current:
			return view, index, nil
		}
	}
}
