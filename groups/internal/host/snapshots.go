package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// transferDriver adapts a Group to transfer.Driver.
type transferDriver struct{ g *Group }

func (d transferDriver) Now() time.Duration             { return d.g.svc.now() }
func (d transferDriver) Guard(call func()) error        { return d.g.supervisor.guard(call) }
func (d transferDriver) Describe(peer id.PeerID) string { return d.g.Names().Describe(peer) }
func (d transferDriver) NodeReceived() *atomic.Int64    { return &d.g.svc.snapshotBytes }

func (d transferDriver) Open(ctx context.Context, peer id.PeerID) (transport.Stream, error) {
	return d.g.svc.node.Host.Open(ctx, peer, snap.Protocol)
}

func (d transferDriver) RTT(peer id.PeerID) time.Duration {
	rtt, _ := d.g.svc.node.Host.RTT(peer)
	return rtt
}

func (d transferDriver) Sources() (peers []id.PeerID, leader id.PeerID) {
	s := d.g.State()
	for _, b := range s.Bonds {
		peers = append(peers, b.Peer)
	}
	return peers, s.Leader
}

func (d transferDriver) InitialState(ctx context.Context, restored io.Reader) (*transfer.InitialState, error) {
	return d.g.cfg.InitialState(ctx, restored)
}

func (d transferDriver) Notify(ev transfer.Event) {
	d.g.post(func(b *batch) { b.snapshots = append(b.snapshots, ev) })
}

func (d transferDriver) Restoring(chunk core.Index) {
	if chunk == 0 {
		d.g.supervisor.restoreCall.Done()
	} else {
		d.g.supervisor.restoreCall.Set(CallRestore, chunk)
	}
}

func (d transferDriver) TryingRestore(running bool) {
	if running {
		d.g.supervisor.restoreCall.Set(CallRestoreTrial, 0)
	} else {
		d.g.supervisor.restoreCall.Done()
	}
}

func (d transferDriver) CountBytes(sent, received int) {
	d.g.metrics.stateSent.Add(sent)
	d.g.metrics.stateReceived.Add(received)
}

// snapshotsFor returns the snapshots of a group if the peer may read them, and nil otherwise. Only bonded peers may,
// because they have proven that they know the group key.
func (s *Service) snapshotsFor(group id.ID, peer id.PeerID) *transfer.Snapshots {
	s.mu.Lock()
	m := s.groups[group]
	var g *Group
	if m != nil {
		g = m.group
	}
	s.mu.Unlock()
	if g == nil || !g.State().bonded(peer) {
		return nil
	}
	return g.snapshots
}

// bonded reports whether there is a bond to the peer.
func (s *State) bonded(peer id.PeerID) bool {
	return slices.ContainsFunc(s.Bonds, func(b BondInfo) bool { return b.Peer == peer })
}

// handleSnapshotEvent passes an event to the engine and updates the state and the metrics.
func (l *loop) handleSnapshotEvent(ev *transfer.Event) {
	now, e := l.svc.now(), l.engine
	switch ev.Kind {
	case transfer.Written:
		e.SnapshotWritten(now, ev.ID, ev.Root, ev.MayDiffer)
		l.snapshotWritten(ev.Err)
	case transfer.Hashed:
		l.stateHashed(ev)
	case transfer.Used:
		e.SnapshotUsed(now, ev.ID)
	case transfer.Progress:
		e.FetchProgress(now, ev.ID, ev.Done, ev.Total)
	case transfer.Queued:
		l.catchUp.Queued(now)
	case transfer.NeedsMemory:
		e.HandleRequest(now, &core.Request{Kind: core.RequestRelease})
	case transfer.Seeded:
		if ev.Now != nil {
			e.LearnTime(clock.FromTime(ev.Now()))
		}
		e.SeedWritten(now, ev.ID, ev.State, ev.Root)
		l.seedFinished(ev.Err)
	case transfer.Fetched:
		e.Fetched(now, ev.ID, ev.State, ev.Err)
		l.fetchFinished(ev)
	case transfer.PartsDamaged:
		if l.State().DamagedParts != ev.Damaged {
			l.state.update(func(s *State) {
				l.metrics.damageFound.Add(max(ev.Damaged-s.DamagedParts, 0))
				s.DamagedParts = ev.Damaged
				l.metrics.damagedFiles.Set(int64(s.damagedFiles()))
				l.metrics.damagedParts.Set(int64(ev.Damaged))
			})
		}
	case transfer.PartsFailed:
		l.fail(ev.Err)
	}
}

// followRollout sets the form of the states that this member writes, and stores whether the roll-out is complete.
func (l *loop) followRollout(s *core.Status) {
	if !l.cfg.Engine.TracksRollout {
		return
	}
	l.snapshots.SetPortable(s.PortableStates)
	if n := l.store.currentNote(); !s.HistoryID.IsZero() && n.RolledOut == s.PortableStates {
		n.RolledOut = !s.PortableStates
		l.store.writeNoteAsync(n)
	}
}

// InSavedForm returns a view that writes v in the form that all members can restore. Releasing the result releases v.
func (g *Group) InSavedForm(v transfer.View) transfer.View { return g.snapshots.InSavedForm(v) }

// SnapshotFailure reports that this member could not write a snapshot. It is immutable.
type SnapshotFailure struct {
	Since time.Duration // time of the first of the consecutive failures
	Err   error         // latest error
}

// snapshotWritten records the result of writing a snapshot. It reports a failure to the peers, which may be waiting for
// the snapshot.
func (l *loop) snapshotWritten(err error) {
	old := l.State().SnapshotFailure
	if err == nil {
		l.metrics.snapshots.Inc()
		if old != nil {
			l.state.update(func(s *State) { s.SnapshotFailure = nil })
		}
		return
	}
	l.log.Warn("cannot write a snapshot", "err", err)
	l.metrics.snapshotsFailed.Inc()
	u := &SnapshotFailure{Since: l.svc.now(), Err: err}
	if old != nil {
		u.Since = old.Since
	}
	l.state.update(func(s *State) { s.SnapshotFailure = u })
	text := strings.TrimPrefix(err.Error(), "groups: ")
	m := &wire.SnapshotError{Text: text[:min(len(text), wire.MaxSnapshotError)]}
	for _, b := range l.bonds {
		b.Send(m)
	}
}

// startFetch starts the fetch that the engine requested, if any, and cancels the fetch in progress.
func (l *loop) startFetch(fetch *core.Fetch) {
	if fetch != nil && l.snapshots.Fetch(*fetch) {
		l.catchUp.FetchStarted(fetch.Index)
	}
}

// fetchFinished reports the result of a fetch.
func (l *loop) fetchFinished(ev *transfer.Event) {
	switch {
	case errors.Is(ev.Err, context.Canceled):
	case errors.Is(ev.Err, core.ErrFetchSuperseded):
		l.log.Info("fetched parts of the state; continuing with a newer snapshot")
		l.catchUp.PartsFetched(ev.Missing)
	case ev.Err != nil:
		l.metrics.fetchesFailed.Inc()
		l.Events.emit(Event{Kind: FetchFailed, Reason: ev.Err.Error()})
		l.log.Warn("could not fetch the state of the group", "err", ev.Err)
		if l.snapshots.Fetching(ev.ID) {
			l.catchUp.FetchFailed(ev.Err, ev.Index)
		}
	default:
		if ev.Missing > 0 {
			l.catchUp.PartsFetched(ev.Missing)
		}
		l.metrics.fetchTimes().observe(ev.Took, firstFetchBucket)
		text := fmt.Sprintf("%.1f MiB from %s in %s", float64(ev.Size)/(1<<20), humanize.Count(ev.Sources, "member"), humanize.Duration(ev.Took))
		l.Events.emit(Event{Kind: StateFetched, Reason: text})
		l.log.Info("fetched the state of the group", "what", text)
	}
}

// A stuck member does not send new calls, so they are known to have no effect, and they fail after Config.Patience. See
// [transfer.CatchUp].

// FailedStuck is the failure of a call that was not sent because the member is stuck.
const FailedStuck core.Failure = 101

// applyPending reports whether committed entries are waiting to be applied.
func (g *Group) applyPending() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.applyQueue.applying || len(g.applyQueue.tasks) > 0
}

// checkCatchUp runs on each tick. It fails the calls and reads of a stuck member after Config.Patience.
func (l *loop) checkCatchUp(now time.Duration) {
	st := &l.State().Status
	if b := l.bonds[st.Leader]; !st.Online && b != nil && b.Transferring() {
		l.catchUp.Receiving(now)
	}
	cause := l.catchUp.Tick(now, st, l.applyPending)
	if cause == nil {
		return
	}
	before := now - l.cfg.Engine.Patience
	l.Progress.expire(before, cause)
	l.mu.Lock()
	old := l.mailbox.window.olderThan(before)
	for _, c := range old {
		c.abortCause = cause
	}
	l.mu.Unlock()
	for _, c := range old {
		l.engine.Cancel(now, &c.Call)
	}
}

// setStuck records that the member is stuck or, if s is nil, that it has recovered.
func (l *loop) setStuck(s *transfer.Stuck) {
	before, _ := l.state.update(func(st *State) {
		st.Stuck = s
		l.metrics.stuck.Set(oneIf(s != nil))
	})
	l.mu.Lock()
	l.mailbox.window.blocked = s != nil
	if s == nil {
		l.admitQueuedLocked()
	}
	l.mu.Unlock()
	switch {
	case s == nil:
		l.log.Info("snapshot transfer recovered")
	case before.Stuck == nil:
		l.log.Warn("this member cannot get the state of the group", "why", s.String())
	}
}

// expireQueuedLocked removes the queued calls that have timed out, and returns them with their failure.
func (g *Group) expireQueuedLocked(now time.Duration) (expired []*Call, failure core.Failure, cause error) {
	before := now - g.cfg.Engine.Patience
	if !g.mailbox.window.blocked {
		if g.mailbox.window.queue.Len() > 0 && g.State().Transferring() {
			g.mailbox.window.lastProgress = now
		}
		if g.mailbox.window.pacing || g.mailbox.window.lastProgress > before { // a paced call waits until its deadline
			return nil, 0, nil
		}
		return g.mailbox.window.expire(before), core.FailedOverloaded, nil
	}
	s := g.State().Stuck
	if s == nil || s.Since > before {
		return nil, 0, nil
	}
	expired = g.mailbox.window.expire(before)
	if len(expired) == 0 {
		return nil, 0, nil
	}
	return expired, FailedStuck, s.Err()
}

// prepareSeed determines whether a history that this member bootstraps has an initial state, and reports whether the
// store holds a backup. A store can hold a backup only if it has no other data of the group.
func prepareSeed(cfg *GroupConfig, log logstore.Log) (hasBackup bool, err error) {
	backup, err := transfer.OpenBackup(log.Images())
	if err != nil {
		return false, fmt.Errorf("groups: open the backup of %s: %w", cfg.label(), err)
	}
	if backup != nil {
		cfg.Engine.Backup = transfer.DescribeBackup(backup)
		backup.Close()
		if cfg.InitialState == nil {
			return false, fmt.Errorf("groups: start %s from a backup: %w", cfg.label(), transfer.ErrNotSnapshotter)
		}
	}
	cfg.Engine.HasSeed, cfg.Engine.Restored = cfg.StartFrom || backup != nil, backup != nil
	return backup != nil, nil
}

// seedFinished records the error from reading the initial state, or clears it.
func (l *loop) seedFinished(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if l.State().SeedError != text {
		l.state.update(func(s *State) { s.SeedError = text })
	}
}

const discardedAdvice = "; to replace the group's data with this member's backup, " + core.RepeatRestoreAdvice

// discardedBackupNote returns a note if the member has joined a history that did not start from its backup. own may be nil.
func (s *State) discardedBackupNote(own *core.Backup) string {
	if own == nil || s.HistoryID.IsZero() || wire.SeedOf(s.Ancestry.Parents) == own.ID {
		return ""
	}
	return "this member has discarded its backup of " + own.Taken.UTC().Format(time.RFC3339) +
		", because the group did not start from it" + discardedAdvice
}

// discardSeed deletes the backup from the store once the member is online, because its membership in a history is then
// durable.
func (l *loop) discardSeed(s *core.Status) {
	if !l.seedPending || !s.Online {
		return
	}
	l.seedPending = false
	switch own, seed := l.cfg.Engine.Backup, wire.SeedOf(s.Ancestry.Parents); {
	case own != nil && seed.IsZero():
		l.log.Warn("the group already exists: this member's initial state is not used"+discardedAdvice, "leader", s.Leader)
	case own != nil && seed != own.ID:
		l.log.Warn("the group has started from another backup than this member's"+discardedAdvice, "leader", s.Leader)
	case own == nil && !s.Ancestry.Seeded():
		l.log.Warn("the group already exists: this member's initial state is not used")
	}
	if l.hasBackup {
		l.snapshots.DropBackup()
	}
}
