package host

import (
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/id"
)

// EventKind tells events apart.
type EventKind uint8

// The kinds of events. Package groups documents them.
const (
	LeaderChanged EventKind = iota + 1
	WentOnline
	WentOffline
	MemberJoined
	MemberLeft
	MemberPromoted
	MemberDemoted
	BondUp
	BondDown
	PeerRefused
	StateReset
	StateFetched
	FetchFailed
	StateDiverged
	GroupEnded
	Lagged
	Merged
	Divergence
	Forked
	QuorumLost
	QuorumRegained
)

var eventNames = [...]string{
	LeaderChanged:  "leader changed",
	WentOnline:     "went online",
	WentOffline:    "went offline",
	MemberJoined:   "member joined",
	MemberLeft:     "member left",
	MemberPromoted: "member promoted",
	MemberDemoted:  "member demoted",
	BondUp:         "bond up",
	BondDown:       "bond down",
	PeerRefused:    "peer refused",
	StateReset:     "state reset",
	StateFetched:   "state fetched",
	FetchFailed:    "state not fetched",
	StateDiverged:  "state diverged",
	GroupEnded:     "group ended",
	Lagged:         "lagged",
	Merged:         "merged",
	Divergence:     "divergence",
	Forked:         "forked",
	QuorumLost:     "quorum lost",
	QuorumRegained: "quorum regained",
}

// String returns the name of the kind.
func (k EventKind) String() string {
	if int(k) < len(eventNames) && eventNames[k] != "" {
		return eventNames[k]
	}
	return "unknown event"
}

// Event is something that happened to a group.
type Event struct {
	Kind   EventKind
	At     time.Time
	Peer   id.PeerID // the peer it is about, zero when there is none
	Reason string
	Missed int // for Lagged

	// For Merged, Divergence and Forked: short names of the histories, as Status has them, and how many commands it is
	// about.
	From, Into string
	Commands   int

	Lost  []id.PeerID // for QuorumLost and Forked: the voters that are missing
	Lossy bool        // for Forked: commands that were acknowledged may be missing
}

// eventsBuffer is how many events wait for a subscriber at most.
const eventsBuffer = 256

// eventHub hands events to subscribers, each through a bounded queue. A subscriber that falls behind loses the oldest
// events and is told how many.
type eventHub struct {
	mu     sync.Mutex // guards all following fields
	subs   map[*subscriber]struct{}
	closed bool
}

type subscriber struct {
	queue  []Event
	missed int
	ready  chan struct{} // capacity one
}

func (h *eventHub) emit(ev Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.closed {
		h.emitLocked(ev)
	}
}

func (h *eventHub) emitLocked(ev Event) {
	if len(h.subs) == 0 {
		return
	}
	ev.At = time.Now()
	for s := range h.subs {
		if len(s.queue) >= eventsBuffer {
			s.queue = slices.Delete(s.queue, 0, 1)
			s.missed++
		}
		s.queue = append(s.queue, ev)
		s.wake()
	}
}

func (s *subscriber) wake() {
	select {
	case s.ready <- struct{}{}:
	default:
	}
}

// end emits the last events. Subscribers read what is queued and then end.
func (h *eventHub) end(last ...Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, ev := range last {
		h.emitLocked(ev)
	}
	h.closed = true
	for s := range h.subs {
		s.wake()
	}
}

// take returns the next event that is queued, or a report of what was missed before it.
func (h *eventHub) take(s *subscriber) (ev Event, ok, closed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.missed > 0 {
		ev = Event{Kind: Lagged, At: time.Now(), Missed: s.missed}
		s.missed = 0
		return ev, true, h.closed
	}
	if len(s.queue) == 0 {
		return Event{}, false, h.closed
	}
	ev = s.queue[0]
	s.queue = slices.Delete(s.queue, 0, 1)
	return ev, true, h.closed
}

// Events returns what happens from now on, until ctx ends, done is closed or the group is over; what came before the
// end is still delivered. Breaking off a loop loses nothing, the next one continues where it stopped. Only one loop may
// run at a time. A subscription that is not read takes bounded memory until ctx ends or the group is over.
func (g *Group) Events(ctx context.Context, done <-chan struct{}) iter.Seq[Event] {
	h := &g.events
	s := &subscriber{ready: make(chan struct{}, 1)}
	h.mu.Lock()
	if h.subs == nil {
		h.subs = make(map[*subscriber]struct{})
	}
	h.subs[s] = struct{}{}
	h.mu.Unlock()
	context.AfterFunc(ctx, func() {
		h.mu.Lock()
		delete(h.subs, s)
		h.mu.Unlock()
	})
	return func(yield func(Event) bool) {
		for {
			ev, ok, closed := h.take(s)
			if ok {
				if !yield(ev) {
					return
				}
				continue
			}
			if closed {
				return
			}
			select {
			case <-s.ready:
			case <-done:
				return
			case <-ctx.Done():
				return
			}
		}
	}
}

// report tells what changed between two states.
func (l *loop) report(before, after *State) {
	if before.BootstrapBlocked != after.BootstrapBlocked {
		if after.BootstrapBlocked {
			l.log.Warn("no group founded", "reason", after.Reason)
		} else {
			l.log.Info("no obstacle to founding the group is left, or the group was found")
		}
	}
	if before.Leader != after.Leader {
		l.events.emit(Event{Kind: LeaderChanged, Peer: after.Leader})
		if after.Leader.IsZero() {
			l.log.Info("no leader", "term", after.Term)
		} else {
			l.log.Info("leader elected", "leader", after.Leader, "term", after.Term)
		}
	}
	if before.Online != after.Online {
		kind := WentOffline
		if after.Online {
			kind = WentOnline
		}
		why := l.quorumReason(after, nil).Text
		l.events.emit(Event{Kind: kind, Reason: why})
		if after.Online {
			l.log.Info(kind.String(), "index", after.Committed)
		} else {
			l.log.Info(kind.String(), "index", after.Committed, "reason", why)
		}
	}
	l.reportStalls(before, after)
	l.reportPolicy(before, after)
	l.reportConflicts(before, after)
	l.reportVotes(before, after)
	l.reportFewVotes(before, after)
	old := make(map[core.MemberID]core.Member, len(before.Members))
	for _, m := range before.Members {
		old[m.ID] = m
	}
	for _, m := range after.Members {
		was, known := old[m.ID]
		delete(old, m.ID)
		switch {
		case !known:
			l.events.emit(Event{Kind: MemberJoined, Peer: m.Peer})
			l.log.Log(context.Background(), memberLevel(&m), "member joined", "peer", m.Peer, "voter", m.Voter)
		case m.Voter && !was.Voter:
			l.events.emit(Event{Kind: MemberPromoted, Peer: m.Peer})
			l.log.Info("member promoted", "peer", m.Peer)
		case !m.Voter && was.Voter:
			l.events.emit(Event{Kind: MemberDemoted, Peer: m.Peer})
			l.log.Info("member demoted", "peer", m.Peer)
		case m.Reachable != was.Reachable && m.ID != after.Member:
			if m.Reachable {
				l.log.Log(context.Background(), memberLevel(&m), "member is back", "peer", m.Peer, "voter", m.Voter)
			} else {
				l.log.Log(context.Background(), memberLevel(&m), "member cannot be reached", "peer", m.Peer, "voter", m.Voter)
			}
		}
	}
	for _, m := range before.Members {
		if _, gone := old[m.ID]; gone {
			l.events.emit(Event{Kind: MemberLeft, Peer: m.Peer})
			l.log.Log(context.Background(), memberLevel(&m), "member left", "peer", m.Peer)
		}
	}
}

// memberLevel is that of news of a member. Observers, such as a command that reads a collection, come and go all the time.
func memberLevel(m *core.Member) slog.Level {
	if m.Preference == core.Observer {
		return slog.LevelDebug
	}
	return slog.LevelInfo
}

// Untaken is commands that a merge did not take over as they are.
type Untaken struct {
	core.Event
	State *transfer.FinalState // nil if the items are all there is
}

// Bounds of what is kept of merges.
const (
	divergedMost = 16 // histories whose commands are kept for the application
	statesMost   = 2  // and whose states are, since each may be large
)

// divergences is the latest commands that merges did not take over, oldest first. The zero value is ready for use.
type divergences struct {
	mu    sync.Mutex // guards all following fields
	all   []*Untaken
	ended bool
}

// add takes in another one, and gives up the oldest that are too many.
func (d *divergences) add(u *Untaken) {
	d.mu.Lock()
	var dropped []*Untaken
	if len(d.all) >= divergedMost {
		dropped = append(dropped, d.all[0])
		d.all = slices.Delete(d.all, 0, 1)
	}
	d.all = append(d.all, u)
	states := 0
	for _, x := range slices.Backward(d.all) {
		if x.State == nil {
			continue
		}
		if states++; states > statesMost || d.ended {
			dropped = append(dropped, x)
		}
	}
	d.mu.Unlock()
	dropStates(dropped)
}

// dropStates releases views, which is the program's own code.
func dropStates(all []*Untaken) {
	for _, u := range all {
		if u.State != nil {
			u.State.Drop()
		}
	}
}

// end gives up all states. The commands stay.
func (d *divergences) end() {
	d.mu.Lock()
	d.ended = true
	all := slices.Clone(d.all)
	d.mu.Unlock()
	dropStates(all)
}

// list returns all that there are.
func (d *divergences) list() []*Untaken {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.all)
}

// stateToKeep returns what the reset of a flush has to leave behind, nil if nothing.
func (l *loop) stateToKeep(news []core.Event) *transfer.FinalState {
	for i := range news {
		if news[i].Kind == core.EventDivergence && news[i].State {
			return l.snapshots.Final()
		}
	}
	return nil
}

// Members in memory have no vote where others are on disk (package member). What differs from that is easily lost, so the
// log says it.

// reportVotes warns of members in memory that have a vote beside members on disk, and keep it. The leader reports it,
// and the member itself, since a leader of v0.2 does not.
func (l *loop) reportVotes(before, after *State) {
	if len(before.Members) == 0 || !slices.ContainsFunc(after.Members, votesOnDisk) {
		return
	}
	hadDisk := slices.ContainsFunc(before.Members, votesOnDisk)
	for _, m := range after.Members {
		own := m.ID == after.Member
		if !m.Voter || m.Durable || !own && after.Leader != l.svc.node.ID() {
			continue
		}
		voted := slices.ContainsFunc(before.Members, func(x core.Member) bool { return x.ID == m.ID && x.Voter })
		if voted && (hadDisk || !own || !l.cfg.Engine.VoteInMemory) {
			continue // that is known, or it is about to give its vote up
		}
		l.log.Warn("a member in memory has a vote beside members on disk: if several such processes end at once, the group may have no majority", "peer", m.Peer)
	}
}

// reportFewVotes warns when the members on disk have taken over the votes of others and are so few that none may fail.
func (l *loop) reportFewVotes(before, after *State) {
	if after.Voters > 2 || after.Voters >= before.Voters || after.Leader != l.svc.node.ID() {
		return
	}
	inMemory := 0
	for _, m := range after.Members {
		switch {
		case m.Voter && !m.Durable:
			return
		case !m.Durable && m.Preference != core.Observer && m.Reachable:
			inMemory++
		}
	}
	if after.Voters+inMemory < 3 {
		return
	}
	who := "only this member votes, since it alone keeps the group on disk: while it is down"
	if after.Voters == 2 {
		who = "only the two members that keep the group on disk vote: while one of them is down"
	}
	l.log.Warn(who+" the group takes no commands. "+
		"Keep the group on disk on other members too, or start them with groups.VoteInMemory()", "in_memory", inMemory)
}

func votesOnDisk(m core.Member) bool { return m.Voter && m.Durable }
