package collections

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/routing"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/rollback"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// This file tells programs that kept running that their collection was restored from a backup.

// ErrWritesLost reports that the collection was restored from a backup that lacks writes which this handle has made and the
// collection has acknowledged. The handle returns it once per restore, instead of sending a write. That error also wraps
// [ErrNotApplied], or [ErrOutcomeUnknown] if the write was in flight before the restore. Later writes succeed.
// The program should send the lost writes again, for example by continuing after
// LastSequence.
var ErrWritesLost = errors.New("the collection was restored from a backup, and has lost earlier writes of this program")

// RolledBack implements rollback.Handler. Cursors need no change, because their leases are valid in only one history.
func (m *stateMachine) RolledBack(b rollback.Backup) {
	m.frozen = nil
	if !m.kind.isLock() {
		m.data.RevokeClaims()
		return
	}
	now, groupTime := time.Now(), int64(0)
	if !b.GroupTime.IsZero() {
		groupTime = b.GroupTime.UnixNano()
	}
	m.data.RevokeLocks(groupTime, now.Sub(b.Taken), now.UnixNano())
}

// restorePointOf returns the restore point of a history with the given ancestors, nearest first.
func restorePointOf(history string, lineage []groups.Ancestor) remote.RestorePoint {
	for _, a := range lineage {
		switch a.How {
		case groups.MergedInto:
		case groups.BegunFrom:
			h := fnv.New64a()
			h.Write([]byte(history))
			return remote.RestorePoint{ID: h.Sum64() | 1, Version: uint64(a.Commands)}
		default:
			history = a.History
		}
	}
	return remote.RestorePoint{}
}

// lossDetector compares the acknowledged writes of a handle with the backup from which the collection was restored. It is safe
// for concurrent use.
type lossDetector struct {
	enabled bool // constant

	mu      sync.Mutex // guards the following fields
	restore uint64     // remote.RestorePoint.ID of the history that has acknowledged latest
	latest  uint64     // highest acknowledged version
	lost    bool       // a loss has not been reported yet
}

// covers reports whether the detector applies to a command. The commands of leases, workers and cursors have their own errors, and
// their senders would not pass ErrWritesLost on to the program.
func (d *lossDetector) covers(k kind, cmd *replica.Command) bool {
	return d.enabled && !k.isLock() && slices.ContainsFunc(cmd.Do, func(op replica.Op) bool { return op.Act.WritesData() })
}

// check returns ErrWritesLost if the history with a restore point lacks an acknowledged write, unless that has been reported.
func (d *lossDetector) check(p remote.RestorePoint) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.enterLocked(p)
	if !d.lost {
		return nil
	}
	d.lost = false
	return fmt.Errorf("%w: %w", ErrNotApplied, ErrWritesLost)
}

// acknowledge records a write in the history with a restore point.
func (d *lossDetector) acknowledge(p remote.RestorePoint, version Version) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.enterLocked(p)
	d.latest = max(d.latest, uint64(version))
}

// enterLocked records a loss if p belongs to a new restore.
func (d *lossDetector) enterLocked(p remote.RestorePoint) {
	if p.ID != 0 && p.ID != d.restore {
		d.restore, d.latest, d.lost = p.ID, min(d.latest, p.Version), d.lost || d.latest > p.Version
	}
}

// executeChecked is member.execute with the detection of lost writes. A command that is waiting when the member enters the restored
// history is applied there, and the next command reports the loss.
func (c *member) executeChecked(ctx context.Context, cmd replica.Command) (*result, Version, error) {
	if !c.losses.covers(c.kind, &cmd) {
		return c.execute(ctx, cmd)
	}
	if err := c.losses.check(c.instance.currentRestorePoint()); err != nil {
		return new(result), 0, fmt.Errorf("collections: %s %q: %w", c.kind.name, c.name, err)
	}
	res, version, err := c.execute(ctx, cmd)
	if err == nil && res.Problem == replica.None {
		c.losses.acknowledge(c.instance.currentRestorePoint(), version)
	}
	return res, version, err
}

func (i *instance) currentRestorePoint() (p remote.RestorePoint) {
	if known := i.restorePoint.Load(); known != nil {
		p = *known
	}
	return p
}

// attemptChecked is client.attempt with the detection of lost writes, unless the member is too old to report restore points.
func (cl *client) attemptChecked(ctx context.Context, r *routing.Route, x exchange, mode callMode, each func() bool) error {
	w, isWrite := x.(*writeExchange)
	covered := func(cmd replica.Command) bool { return cl.losses.covers(cl.kind, &cmd) }
	if !isWrite || !slices.ContainsFunc(w.commands, covered) || r.Local == nil && r.Session.Version() < transport.VersionFormat6 {
		return cl.attempt(ctx, r, x, mode, each)
	}
	point := r.Health().Restore
	if err := cl.losses.check(point); err != nil {
		return fmt.Errorf("collections: %s %q: %w", cl.kind.name, cl.name, err)
	}
	if err := cl.attempt(ctx, r, x, mode, each); err != nil {
		return err
	}
	for i := range w.results {
		if res := &w.results[i]; res.Problem == replica.None {
			cl.losses.acknowledge(point, res.version)
		}
	}
	return nil
}

// checkBeyondEnd returns ErrHistoryChanged if a position beyond the end of the log may follow items that a restore has lost.
func (l *logCore) checkBeyondEnd(ctx context.Context, at logread.Position) error {
	if isStale(ctx) { // the member may just lack the items
		return nil
	}
	x := &logRead{logread.Batch{From: at, To: at.Offset}}
	if err := l.call(ctx, x, callPoll); err != nil || !x.Diverged {
		return err
	}
	return ErrHistoryChanged
}
