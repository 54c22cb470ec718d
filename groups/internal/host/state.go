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

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/status"
)

// State is an immutable view of a group at one point in time. It embeds the engine's status and adds what only the
// driver knows. Package groups converts it to a groups.Status, and Group.describe converts it to a status.Group. Both
// use the reasons and notes in reasons.go.
type State struct {
	core.Status
	LeaderSince time.Duration // time at which the current leader became known
	GrownAt     time.Duration // time at which this member last learned of another durable member
	FullSince   time.Duration // time at which QuorumFull was last set
	Bonds       []BondInfo    // sorted by peer ID
	Err         error         // why the group has stopped on this node; nil while it runs

	TicketRejection string           // why the group's validators reject this node's ticket, or empty
	Stuck           *transfer.Stuck  // nil unless the member cannot fetch the group's state
	SnapshotFailure *SnapshotFailure // nil unless the member cannot write a snapshot
	DamagedParts    int              // number of parts of the state that are damaged or missing on this member
	DamagedLogFiles int              // the same for entry files and snapshots
	SeedError       string           // why the initial state cannot be read, or empty
	Mismatch        string           // how the member's state differs from other members, or empty
	LastFaults      string           // the faults that the last comparison found on any member, or empty
	SlowCalls       []SlowCall       // slow state machine calls in progress

	AwaitsRollout bool           // the group is new, and waits for running nodes to open it; see ready.go
	OlderHistory  *core.Conflict // nil unless a seed has held an older history; see seeds.go

	Blocked  time.Duration // time since which the loop has been blocked, or zero; see watchdog
	unmasked *core.Status  // the engine's status while Blocked is set

	next chan struct{} // closed when a newer State replaces this State
}

// BondInfo describes an established bond.
type BondInfo struct {
	Peer  id.PeerID
	Since time.Time
	Type  string // command type of the peer's program

	Version uint8 // latest protocol version that the peer supports

	bond *bond.Bond
}

// stateHolder publishes the current State and wakes the goroutines that are waiting for a change.
type stateHolder struct {
	current atomic.Pointer[State]
	mu      sync.Mutex // serializes updates
}

func (h *stateHolder) init() {
	h.current.Store(&State{
		Code: status.CodeJoining, Reason: "the member is starting",
		next: make(chan struct{}),
	})
}

// update replaces the state with a copy that edit has modified, and returns both states. It does nothing once the group
// has stopped.
func (h *stateHolder) update(edit func(*State)) (before, after *State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	before = h.current.Load()
	if before.Err != nil {
		return before, before
	}
	s := *before
	s.next = make(chan struct{})
	edit(&s)
	h.current.Store(&s)
	close(before.next)
	return before, &s
}

// markStopped performs the final update and returns the previous state. It calls done while other updates are excluded.
func (h *stateHolder) markStopped(now time.Duration, cause error, done func()) (before *State) {
	before, _ = h.update(func(s *State) {
		if s.Online {
			s.Since = now
		}
		s.Online, s.BootstrapBlocked = false, false
		s.Role, s.Lag = core.RoleUnjoined, core.NotLagging
		s.Leader = id.PeerID{}
		s.Reason = cause.Error()
		s.Bonds = nil
		s.Err = cause
		s.Stuck, s.SnapshotFailure, s.SlowCalls, s.DiskStalled, s.Blocked = nil, nil, nil, 0, 0
		done()
	})
	return before
}

// State returns the current state.
func (g *Group) State() *State { return g.state.current.Load() }

// Done returns a channel that is closed when the group has stopped.
func (g *Group) Done() <-chan struct{} { return g.done }

// WaitState returns the first state, starting with the current state, for which ok returns true. It returns an error if
// ctx is done, done is closed or the group stops.
func (g *Group) WaitState(ctx context.Context, done <-chan struct{}, ok func(*State) bool) (*State, error) {
	for {
		s := g.state.current.Load()
		if s.Err != nil {
			return s, s.Err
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

// recoverablyOffline reports whether the member is offline, but has not stopped and so can become online.
func (s *State) recoverablyOffline() bool { return !s.Online && s.Err == nil }

// Lost reports whether a durable member has been unreachable from this member for longer than its removal timeout.
func (g *Group) Lost(s *State, m *core.Member) bool {
	return m.Durable && !m.Reachable && g.svc.now()-cmp.Or(m.LastSeen, s.GrownAt) >= g.cfg.Engine.DurableRemoval
}

// Time converts a monotonic time from a State to wall time. It converts zero to the zero Time.
func (g *Group) Time(at time.Duration) time.Time {
	if at == 0 {
		return time.Time{}
	}
	return g.svc.start.Add(at)
}

// publish publishes a new engine status, updates the metrics and emits the resulting events.
func (l *loop) publish(status *core.Status) {
	now := l.svc.now()
	entered := l.gate.unjoined.Load() && status.Role != core.RoleUnjoined
	l.gate.setUnjoined(status.Role == core.RoleUnjoined)
	before, after := l.state.update(func(s *State) {
		before := s.Status
		if s.Leader != status.Leader {
			s.LeaderSince = now
		}
		if slices.ContainsFunc(status.Members, func(m core.Member) bool {
			return m.Durable && !slices.ContainsFunc(before.Members, func(old core.Member) bool { return old.ID == m.ID })
		}) {
			s.GrownAt = now
		}
		if status.QuorumFull && !s.QuorumFull {
			s.FullSince = now
		}
		s.setStatus(status)
		s.AwaitsRollout = s.AwaitsRollout && slices.Contains(startupCodes, status.Code)
		l.metrics.updateStatus(&before, &s.Status) // inside update, so that it cannot run after markStopped
		l.metrics.lagging.Set(oneIf(s.Lag != core.NotLagging))
		l.metrics.zoneHoldsQuorum.Set(oneIf(placement{s, &l.cfg}.zoneNote() != ""))
		l.metrics.upgradeBlocked.Set(oneIf(l.Types.note(s) != ""))
	})
	if before == after {
		return
	}
	if status.Online {
		l.publishReset()
		l.endFirstSync()
		l.store.finishIDChange()
	}
	if status.Online && len(status.Members) > 1 {
		l.svc.established.Store(true)
	}
	if entered {
		l.storeIsEmpty, l.absent = false, absentees{}
		l.setUnused(false)
		l.markProvisional(after)
	}
	l.checkProvisional()
	l.announceVoters(status)
	l.discardSeed(status)
	if status.Online {
		l.snapshots.CaughtUp()
	}
	if status.Online && !before.Online {
		l.predecessor().markReplaced(l.cfg.Storage, l.log)
	}
	if status.Fenced && !before.Fenced && l.svc.hasSuccessor(l.cfg.ID) {
		l.svc.metrics.unregister(l.metrics) // the group is obsolete and must not trigger alerts
	}
	l.mu.Lock()
	l.applyQueue.eager = !status.Online || l.leaving
	l.mu.Unlock()
	l.report(before, after)
}

// bondsChanged publishes the established bonds.
func (l *loop) bondsChanged() {
	infos := make([]BondInfo, 0, len(l.bonds))
	for peer, b := range l.bonds {
		infos = append(infos, BondInfo{Peer: peer, Since: b.Since(), Type: b.Commands().Type, Version: b.PeerVersion(), bond: b})
	}
	sortBonds(infos)
	l.state.update(func(s *State) {
		s.Bonds = infos
		l.metrics.bonds.Set(int64(len(infos)))
		l.metrics.upgradeBlocked.Set(oneIf(l.Types.note(s) != ""))
	})
}

// Describe adds the stores and the groups to the node's status. Offline groups come first and replaced groups last.
func (s *Service) Describe(n *status.Node) {
	s.describeStores(n)
	if note := s.unusedRestoreNote(); note != "" {
		n.Notes, n.NoteCodes = append(n.Notes, note), append(n.NoteCodes, status.CodeRestoreUnused)
	}
	if s.syncs.Slow(s.now()) {
		n.Notes, n.NoteCodes = append(n.Notes, describeSlowDisk(s.syncs.Latency(s.now()))), append(n.NoteCodes, status.CodeDiskSlow)
	}
	for _, g := range s.allGroups() {
		n.Groups = append(n.Groups, g.describe())
	}
	slices.SortFunc(n.Groups, func(a, b status.Group) int {
		return cmp.Or(cmp.Compare(a.Urgency(), b.Urgency()), cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID))
	})
}

const (
	maxStatusAncestors = 8
	maxStatusTypeLen   = 500 // bytes
)

func (g *Group) describe() status.Group {
	s := g.State()
	table, next := g.svc.names, g.Types.Next(s)
	reason, notes := g.offlineReason(s), g.notes(s)
	out := status.Group{
		ID: g.cfg.ID, Name: g.cfg.Name, History: HistoryName(s.HistoryID), Conflicts: s.ConflictNames(), Role: g.RoleName(s),
		Online: s.Online, Replaced: s.Fenced, Durable: g.cfg.Engine.Durable, Reason: reason.Text, Code: reason.Code,
		Since:  g.Time(s.Since),
		Leader: s.Leader, Term: s.Term, Applied: g.Progress.Applied(), Voters: s.Voters, VotersExpected: placement{s, &g.cfg}.expectedVoters(),
		Members: make([]status.Member, 0, len(s.Members)), Notes: notes.Texts(), NoteCodes: notes.Codes(),
		Lineage: []status.Ancestor{}, LastBackup: g.metrics.lastBackupTime(),
		Type: names.Line(s.Policy.Types.Last(), maxStatusTypeLen), NextType: names.Line(next, maxStatusTypeLen),
	}
	if s.Err != nil {
		out.Failed = s.Err.Error()
	}
	for a := range Lineage(s.Absorbed, &s.Ancestry) {
		if len(out.Lineage) == maxStatusAncestors {
			break
		}
		out.Lineage = append(out.Lineage, a)
	}
	for _, m := range s.Members {
		x := status.Member{
			ID: m.Peer, Name: table.Name(m.Peer), Voter: m.Voter, Durable: m.Durable, Reachable: m.Reachable, Zone: m.Zone,
			Seen: g.Time(m.LastSeen), Stalled: g.Time(m.Stalled), Outdated: g.Types.Blocker(s, m.Peer, next) != "", Lost: g.Lost(s, &m),
		}
		if m.Preference != core.Normal {
			x.Preference = preferenceNames[m.Preference]
		}
		if m.Peer == g.svc.node.ID() {
			x.Answered, x.Role, x.Online, x.Reason, x.Applied = true, out.Role, out.Online, out.Reason, out.Applied
			x.Code = out.Code
		}
		out.Members = append(out.Members, x)
	}
	return out
}

// Descent describes how an ancestor is related to a history. Zero means that it was merged, and other values are the
// [wire.Reason] of a fork.
type Descent uint8

var descentNames = [...]string{
	"merged", wire.Proven: "left, its majority was proven dead", wire.Ordered: "left, by order", wire.Availability: "left, for availability",
	wire.Restored: "a state that it was given",
}

// String describes the descent. The result is the "how" field of the JSON status.
func (d Descent) String() string {
	if int(d) < len(descentNames) {
		return descentNames[d]
	}
	return fmt.Sprintf("descent %d", uint8(d))
}

// Lineage yields the ancestors of a history, newest first, each with its descent.
func Lineage(absorbed []genesis.Absorption, ancestry *wire.Ancestry) iter.Seq2[status.Ancestor, Descent] {
	return func(yield func(status.Ancestor, Descent) bool) {
		one := func(history core.HistoryID, commands core.Index, how Descent, lossy bool) bool {
			return yield(status.Ancestor{History: HistoryName(history), Commands: commands, How: how.String(), Lossy: lossy}, how)
		}
		for _, a := range slices.Backward(absorbed) {
			if a.Finalized && !one(a.From, a.Commands, Descent(0), a.Lost) {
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

// RoleName returns the displayed role of this member. The engine has a single role for all non-voters, which RoleName
// splits into three. An observer never votes, a spare can replace a lost voter, and a learner is catching up or about
// to become a voter.
func (g *Group) RoleName(s *State) string {
	if s.Role != core.RoleLearner {
		return s.Role.String()
	}
	all, observes := placement{s, &g.cfg}.memberStates(), false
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
