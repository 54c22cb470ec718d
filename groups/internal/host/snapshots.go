package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// driver is a group as the transfer of its snapshots uses it. It implements transfer.Driver.
type driver struct{ g *Group }

func (d driver) Now() time.Duration             { return d.g.svc.now() }
func (d driver) Contain(call func()) error      { return d.g.contain(call) }
func (d driver) Describe(peer id.PeerID) string { return d.g.Names().Describe(peer) }

func (d driver) Open(ctx context.Context, peer id.PeerID) (transport.Stream, error) {
	return d.g.svc.node.Host.Open(ctx, peer, snap.Protocol)
}

func (d driver) Sources() (peers []id.PeerID, leader id.PeerID) {
	s := d.g.State()
	for _, b := range s.Bonds {
		peers = append(peers, b.Peer)
	}
	return peers, s.Leader
}

func (d driver) Begin(ctx context.Context, restored io.Reader) (*transfer.Beginning, error) {
	return d.g.cfg.Begin(ctx, restored)
}

func (d driver) Tell(ev transfer.Event) {
	d.g.post(func(b *batch) { b.bulk = append(b.bulk, ev) })
}

func (d driver) Restoring(piece core.Index) {
	if piece == 0 {
		d.g.reading.Done()
	} else {
		d.g.reading.Set(Restoring, piece)
	}
}

func (d driver) Moved(sent, received int) {
	d.g.meter.stateSent.Add(sent)
	d.g.meter.stateReceived.Add(received)
}

// readable returns the snapshots of a group that a peer may read: one that is bonded, so one that has proven to know
// the group's key.
func (s *Service) readable(group id.ID, peer id.PeerID) *transfer.Snapshots {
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
	for i := range s.Bonds {
		if s.Bonds[i].Peer == peer {
			return true
		}
	}
	return false
}

// snapshotEvent hands an event to the engine, and shows it.
func (l *loop) snapshotEvent(ev *transfer.Event) {
	now, e := l.svc.now(), l.engine
	switch ev.Kind {
	case transfer.Written:
		e.SnapshotWritten(now, ev.ID, ev.Root)
		l.snapshotWritten(ev.Err)
	case transfer.Used:
		e.SnapshotUsed(now, ev.ID)
	case transfer.Progress:
		e.FetchProgress(now, ev.ID, ev.Done, ev.Total)
	case transfer.Seeded:
		if ev.Now != nil {
			e.LearnTime(clock.FromTime(ev.Now()))
		}
		e.SeedWritten(now, ev.ID, ev.State, ev.Root)
		l.seedEnded(ev.Err)
	case transfer.Fetched:
		e.Fetched(now, ev.ID, ev.State, ev.Err)
		l.fetched(ev)
	}
}

// Unwritten says that this member could not write out its state when others needed it. It is immutable.
type Unwritten struct {
	Since time.Duration // clock of the first failure in a row
	Err   error         // of the latest
}

// snapshotWritten records how the writing of a snapshot ended. Members that may wait for it are told of a failure.
func (l *loop) snapshotWritten(err error) {
	old := l.State().Unwritten
	if err == nil {
		l.meter.snapshots.Inc()
		if old != nil {
			l.state.change(func(s *State) { s.Unwritten = nil })
		}
		return
	}
	l.log.Warn("cannot write a snapshot", "err", err)
	l.meter.snapshotsFailed.Inc()
	u := &Unwritten{Since: l.svc.now(), Err: err}
	if old != nil {
		u.Since = old.Since
	}
	l.state.change(func(s *State) { s.Unwritten = u })
	text := strings.TrimPrefix(err.Error(), "groups: ")
	m := &wire.SnapshotError{Text: text[:min(len(text), wire.MaxSnapshotError)]}
	for _, b := range l.bonds {
		b.Send(m)
	}
}

// followFetch starts what the engine wants to be fetched, in place of what is being fetched.
func (l *loop) followFetch(order *core.Fetch) {
	if order != nil && l.snapshots.Fetch(*order) {
		l.catchUp.FetchBegins(order.Index)
	}
}

// fetched shows how a fetch ended.
func (l *loop) fetched(ev *transfer.Event) {
	switch {
	case errors.Is(ev.Err, context.Canceled):
	case ev.Err != nil:
		l.meter.fetchesFailed.Inc()
		l.events.emit(Event{Kind: FetchFailed, Reason: ev.Err.Error()})
		l.log.Warn("could not fetch the state of the group", "err", ev.Err)
		if l.snapshots.Fetching(ev.ID) {
			l.catchUp.FetchFailed(ev.Err, ev.Index)
		}
	default:
		l.meter.fetchTime.observe(ev.Took, fetchFirst)
		text := fmt.Sprintf("%.1f MiB from %s in %s", float64(ev.Size)/(1<<20), humanize.Count(ev.Sources, "member"), humanize.Span(ev.Took))
		l.events.emit(Event{Kind: StateFetched, Reason: text})
		l.log.Info("fetched the state of the group", "what", text)
	}
}

// forgetSnapshots removes all snapshots of a group that was left.
func (g *Group) forgetSnapshots() {
	if g.store == nil || !g.cfg.Engine.Durable {
		return
	}
	if err := transfer.Forget(g.store.Images()); err != nil {
		g.log.Warn("cannot delete the snapshots of a group that was left", "err", err)
	}
}

// Calls that are made on a member that is stuck are not sent, so that it is known that they had no effect, and none
// waits for longer than the patience of the group. See [transfer.CatchUp].

// StuckCall is the failure of a call that was not sent, since the member is stuck.
const StuckCall core.Failure = 101

// applies reports whether something that is decided is not applied yet.
func (g *Group) applies() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.orders.applying || len(g.orders.queue) > 0
}

// watchCatchUp is called with each tick. It fails calls of a stuck member after the patience of the group.
func (l *loop) watchCatchUp(now time.Duration) {
	cause := l.catchUp.Tick(now, &l.State().Status, l.applies)
	if cause == nil {
		return
	}
	before := now - l.cfg.Engine.Patience
	l.progress.expire(before, cause)
	l.mu.Lock()
	old := l.mail.window.since(before)
	for _, c := range old {
		c.given = cause
	}
	l.mu.Unlock()
	for _, c := range old {
		l.engine.Cancel(now, &c.Call)
	}
}

// showStuck makes it known that the member is stuck, or, with nil, that it is not.
func (l *loop) showStuck(s *transfer.Stuck) {
	before, _ := l.state.change(func(st *State) {
		st.Stuck = s
		l.meter.stuck.Set(oneIf(s != nil))
	})
	l.mu.Lock()
	l.mail.window.shut = s != nil
	if s == nil {
		l.letInLocked()
	}
	l.mu.Unlock()
	switch {
	case s == nil:
		l.log.Info("snapshot transfer recovered")
	case before.Stuck == nil:
		l.log.Warn("this member cannot get the state of the group", "why", s.String())
	}
}

// expiredLocked returns the calls in line that have waited for too long, and what they fail with.
func (g *Group) expiredLocked(now time.Duration) (late []*Call, failure core.Failure, cause error) {
	before := now - g.cfg.Engine.Patience
	if !g.mail.window.shut {
		if g.mail.window.moved > before {
			return nil, 0, nil
		}
		return g.mail.window.expire(before, nil), overloaded, nil
	}
	s := g.State().Stuck
	if s == nil || s.Since > before {
		return nil, 0, nil
	}
	if late = g.mail.window.expire(before, nil); len(late) == 0 {
		return nil, 0, nil
	}
	return late, StuckCall, s.Err()
}

// prepareSeed decides whether a history that this member founds begins with a state. Only a store that has nothing of the
// group can have a backup for it.
func prepareSeed(cfg *GroupConfig, log logstore.Log) (pending bool, err error) {
	backup, err := transfer.OpenBackup(log.Images())
	if err != nil {
		return false, fmt.Errorf("groups: the backup that %s is to begin with: %w", cfg.label(), err)
	}
	if backup != nil {
		backup.Close()
		if cfg.Begin == nil {
			return false, fmt.Errorf("groups: %s is to begin with a backup: %w", cfg.label(), transfer.ErrNotSnapshotter)
		}
	}
	cfg.Engine.HasSeed = cfg.StartFrom || backup != nil
	return backup != nil, nil
}

// seedEnded shows why there is no state to begin with.
func (l *loop) seedEnded(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if l.State().NoSeed != text {
		l.state.change(func(s *State) { s.NoSeed = text })
	}
}

// begun gives up the backup in the store once it is safe that this member is in a history, which it is when that is
// online.
func (l *loop) begun(s *core.Status) {
	if !l.awaits || !s.Online {
		return
	}
	l.awaits = false
	if !s.Ancestry.Seeded() {
		l.log.Warn("the group exists already: the state that this member was given to begin it with is not used")
	}
	if l.pending {
		if err := l.snapshots.DropBackup(); err != nil {
			l.log.Warn("cannot delete a backup that is not needed any more", "err", err)
		}
	}
}
