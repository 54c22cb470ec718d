package host

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/status"
)

// State is what is known of a group at one moment: what the engine knows, and what only the driver does. It is immutable.
// Package groups makes a groups.Status of it for programs, and describe a status.Group for other nodes; both have the
// reasons and notes of why.go.
type State struct {
	core.Status
	LedSince time.Duration // clock when the present leader was first known
	Bonds    []BondInfo    // by peer id
	Ended    error         // why the group is over on this node, nil while it is not

	Refused   string          // why the group's validators refuse this node's own entry, empty while they do not
	Stuck     *transfer.Stuck // nil unless the member cannot get the state of the group
	Unwritten *Unwritten      // nil unless it cannot write out its own
	NoSeed    string          // why the state that the group is to begin with cannot be read, empty if it can
	Differs   string          // how what it wrote out differs from what the group agreed on, empty if it does not
	Slow      []Slow          // calls of the machine that have lasted for long

	next chan struct{} // closed when another state replaces this one
}

// BondInfo describes a bond that is up.
type BondInfo struct {
	Peer  id.PeerID
	Since time.Time
	Type  string // of the commands of its program
}

// stateBoard shows the present state and wakes those who wait for another one.
type stateBoard struct {
	now atomic.Pointer[State]
	mu  sync.Mutex // serialises changes
}

func (b *stateBoard) init() {
	b.now.Store(&State{
		Status: core.Status{Code: status.CodeJoining, Reason: "the member is starting"},
		next:   make(chan struct{}),
	})
}

// change replaces the state by a copy that edit has changed, and returns both. It does nothing once the group is over.
func (b *stateBoard) change(edit func(*State)) (before, after *State) {
	b.mu.Lock()
	defer b.mu.Unlock()
	before = b.now.Load()
	if before.Ended != nil {
		return before, before
	}
	s := *before
	s.next = make(chan struct{})
	edit(&s)
	b.now.Store(&s)
	close(before.next)
	return before, &s
}

// end is the last change. It returns the state before it. done runs before any other change can be tried.
func (b *stateBoard) end(now time.Duration, cause error, done func()) (before *State) {
	before, _ = b.change(func(s *State) {
		if s.Online {
			s.Since = now
		}
		s.Online, s.BootstrapBlocked = false, false
		s.Role = core.RoleUnjoined
		s.Leader = id.PeerID{}
		s.Reason = cause.Error()
		s.Bonds = nil
		s.Ended = cause
		s.Stuck, s.Unwritten, s.Slow, s.DiskStalled = nil, nil, nil, 0
		done()
	})
	return before
}

// State returns the present state.
func (g *Group) State() *State { return g.state.now.Load() }

// Over returns a channel that is closed when the group is over.
func (g *Group) Over() <-chan struct{} { return g.over }

// WaitState returns the first state, starting with the present one, for which ok returns true. It fails when ctx ends,
// when done is closed, and when the group is over.
func (g *Group) WaitState(ctx context.Context, done <-chan struct{}, ok func(*State) bool) (*State, error) {
	for {
		s := g.state.now.Load()
		if s.Ended != nil {
			return s, s.Ended
		}
		if ok(s) {
			return s, nil
		}
		select {
		case <-s.next:
		case <-done:
			return s, ErrClosed
		case <-ctx.Done():
			return s, context.Cause(ctx)
		}
	}
}

// Applied returns the user index up to which the machine has applied.
func (g *Group) Applied() core.Index { return g.progress.user.Load() }

// WaitApplied returns when the machine has applied up to the user index. It fails like WaitState.
func (g *Group) WaitApplied(ctx context.Context, done <-chan struct{}, index core.Index) error {
	w := g.progress.await(index)
	if w == nil {
		return nil
	}
	defer g.progress.forget(w)
	select {
	case <-w.reached:
		return nil
	case <-done:
		return ErrClosed
	case <-g.over:
		return g.End()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Position returns the user index applied and a channel that is closed when it goes back.
func (g *Group) Position() (core.Index, <-chan struct{}) { return g.progress.position() }

// WaitMoved returns when the user index applied has gone back since the Position that from and falls are of, or, if
// forward, when it is higher than from. It fails like WaitState.
func (g *Group) WaitMoved(ctx context.Context, done <-chan struct{}, from core.Index, falls <-chan struct{}, forward bool) error {
	var higher <-chan struct{}
	if forward {
		w := g.progress.await(from + 1)
		if w == nil {
			return nil
		}
		defer g.progress.forget(w)
		higher = w.reached
	}
	select {
	case <-higher:
		return nil
	case <-falls:
		return nil
	case <-done:
		return ErrClosed
	case <-g.over:
		return g.End()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Time turns a reading of the driver's clock, as it occurs in a State, into a time. Zero stays zero.
func (g *Group) Time(at time.Duration) time.Time {
	if at == 0 {
		return time.Time{}
	}
	return g.svc.start.Add(at)
}

// publish shows a new status of the engine, and tells events and metrics what changed.
func (l *loop) publish(status *core.Status) {
	now := l.svc.now()
	before, after := l.state.change(func(s *State) {
		before := s.Status
		if s.Leader != status.Leader {
			s.LedSince = now
		}
		s.Status = *status
		l.meter.status(&before, status) // here, so that it cannot come after the last change
		l.meter.heldBack.Set(oneIf(l.upgrading(s) != ""))
	})
	if before == after {
		return
	}
	if status.Online {
		l.present()
		l.moved()
	}
	l.seekVoters(status)
	l.begun(status)
	if status.Fenced && !before.Fenced && l.succeeded() {
		l.svc.metrics.forget(l.meter) // it is not needed any more: no alarm may be about it
	}
	l.mu.Lock()
	l.orders.eager = !status.Online || l.leaving
	l.mu.Unlock()
	l.report(before, after)
}

// bondsChanged shows the bonds that are up.
func (l *loop) bondsChanged() {
	infos := make([]BondInfo, 0, len(l.bonds))
	for peer, b := range l.bonds {
		infos = append(infos, BondInfo{Peer: peer, Since: b.Since(), Type: b.Commands().Type})
	}
	sortBonds(infos)
	l.state.change(func(s *State) {
		s.Bonds = infos
		l.meter.bonds.Set(int64(len(infos)))
		l.meter.heldBack.Set(oneIf(l.upgrading(s) != ""))
	})
}

// Describe adds the groups of this node to its status, those that are offline first and those that were replaced last.
func (s *Service) Describe(n *status.Node) {
	for _, g := range s.live(nil) {
		n.Groups = append(n.Groups, g.describe())
	}
	slices.SortFunc(n.Groups, func(a, b status.Group) int {
		return cmp.Or(cmp.Compare(a.Urgency(), b.Urgency()), cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID))
	})
}

const (
	ancestorsTold = 8
	typeTold      = 500 // bytes
)

func (g *Group) describe() status.Group {
	s := g.State()
	table, next := g.svc.names, g.NextType(s)
	why, notes := g.offlineReason(s), g.notes(s)
	out := status.Group{
		ID: g.cfg.ID, Name: g.cfg.Name, History: HistoryName(s.HistoryID), Conflicts: s.ConflictNames(), Role: g.RoleText(s),
		Online: s.Online, Replaced: s.Fenced, Durable: g.cfg.Engine.Durable, Reason: why.Text, Code: why.Code,
		Since:  g.Time(s.Since),
		Leader: s.Leader, Term: s.Term, Applied: g.Applied(), Voters: s.Voters, VotersExpected: member.TargetVoters(s.Policy.Expect, s.Policy.MaxVoters),
		Members: make([]status.Member, 0, len(s.Members)), Notes: notes.Texts(), NoteCodes: notes.Codes(),
		Lineage: []status.Ancestor{},
		Type:    names.Line(s.Policy.Types.Last(), typeTold), NextType: names.Line(next, typeTold),
	}
	if s.Ended != nil {
		out.Failed = s.Ended.Error()
	}
	for a := range Lineage(s.Absorbed, &s.Ancestry) {
		if len(out.Lineage) == ancestorsTold {
			break
		}
		out.Lineage = append(out.Lineage, a)
	}
	for _, m := range s.Members {
		x := status.Member{
			ID: m.Peer, Name: table.Name(m.Peer), Voter: m.Voter, Durable: m.Durable, Reachable: m.Reachable,
			Seen: g.Time(m.LastSeen), Stalled: g.Time(m.Stalled), Outdated: g.Lacks(s, m.Peer, next) != "",
		}
		if m.Preference != core.Normal {
			x.Preference = preferences[m.Preference]
		}
		if m.Peer == g.svc.node.ID() {
			x.Answered, x.Role, x.Online, x.Reason, x.Applied = true, out.Role, out.Online, out.Reason, out.Applied
			x.Code = out.Code
		}
		out.Members = append(out.Members, x)
	}
	return out
}

// Descent is how a history became part of another one: merged, or left for a [wire.Reason].
type Descent uint8

var descents = [...]string{
	"merged", wire.Proven: "left, its majority was proven dead", wire.Ordered: "left, by order", wire.Availability: "left, for availability",
	wire.Restored: "a state that it was given",
}

// String returns the descent in words.
func (d Descent) String() string {
	if int(d) < len(descents) {
		return descents[d]
	}
	return fmt.Sprintf("descent %d", uint8(d))
}

// Lineage returns the histories that a history goes back to, the latest first, and how each became part of it.
func Lineage(absorbed []genesis.Absorption, ancestry *wire.Ancestry) iter.Seq2[status.Ancestor, Descent] {
	return func(yield func(status.Ancestor, Descent) bool) {
		one := func(history core.HistoryID, commands core.Index, how Descent, lossy bool) bool {
			return yield(status.Ancestor{History: HistoryName(history), Commands: commands, How: how.String(), Lossy: lossy}, how)
		}
		for _, a := range slices.Backward(absorbed) {
			if a.Booked && !one(a.From, a.Commands, Descent(0), a.Lost) {
				return
			}
		}
		for _, p := range ancestry.Parents {
			if !one(p.HistoryID, p.Commands, Descent(p.Reason), p.Lossy) {
				return
			}
		}
	}
}

// RoleText returns the role of this member as people read it. The engine has one role for all members without a vote.
// Here a learner is one that gets the state, or is about to get a vote; an observer never votes, and a spare takes the
// vote of a voter that is lost.
func (g *Group) RoleText(s *State) string {
	if s.Role != core.RoleLearner {
		return s.Role.String()
	}
	all := make([]member.State, len(s.Members))
	observes := false
	for i, m := range s.Members {
		own := m.ID == s.Member
		all[i] = member.State{
			ID: uint64(m.ID), Voter: m.Voter, Observer: m.Preference == core.Observer, Durable: m.Durable,
			Volatile: !m.Durable && !(own && g.cfg.Engine.VoteInMemory), Healthy: own || m.Reachable, Away: !own && !m.Reachable, CaughtUp: true,
		}
	}
	member.PreferDurable(all)
	for _, m := range all {
		observes = observes || m.ID == uint64(s.Member) && m.Observer
	}
	switch {
	case observes:
		return "observer"
	case s.Online && member.HasTargetVoters(all, s.Policy.MaxVoters):
		return "spare"
	default:
		return s.Role.String()
	}
}
