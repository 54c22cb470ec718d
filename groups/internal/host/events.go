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
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/status"
)

// EventKind is the type of an [Event].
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

// Event describes a change in a group.
type Event struct {
	Kind   EventKind
	At     time.Time
	Peer   id.PeerID // peer that the event concerns; zero if none
	Reason string
	Missed int // for Lagged: number of dropped events

	// From, Into and Commands are set for Merged, Divergence and Forked. They hold the short names of the histories and
	// the number of affected commands.
	From, Into string
	Commands   int

	Lost  []id.PeerID // for QuorumLost and Forked: the missing voters
	Lossy bool        // for Forked: whether acknowledged commands may be missing
}

// maxQueuedEvents limits the queue of a subscriber.
const maxQueuedEvents = 256

// EventHub delivers events to subscribers through bounded queues. A subscriber that falls behind loses the oldest
// events and receives a Lagged event with their number.
type EventHub struct {
	mu     sync.Mutex // guards all following fields
	subs   map[*subscriber]struct{}
	closed bool
}

type subscriber struct {
	queue  []Event
	missed int           // events dropped since the last Lagged event
	ready  chan struct{} // buffered; signaled when an event is queued or the hub is closed
}

func (h *EventHub) emit(ev Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.closed {
		h.emitLocked(ev)
	}
}

func (h *EventHub) emitLocked(ev Event) {
	if len(h.subs) == 0 {
		return
	}
	ev.At = time.Now()
	for s := range h.subs {
		if len(s.queue) >= maxQueuedEvents {
			s.queue = slices.Delete(s.queue, 0, 1)
			s.missed++
		}
		s.queue = append(s.queue, ev)
		s.wake()
	}
}

func (s *subscriber) wake() { chans.Signal(s.ready) }

// close emits the final events. Subscriptions stop once their queues are drained.
func (h *EventHub) close(last ...Event) {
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

// next returns the subscriber's next event, which is a Lagged event if events were dropped.
func (h *EventHub) next(s *subscriber) (ev Event, ok, closed bool) {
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

// Subscribe returns the events that occur after the call. The sequence stops when ctx is done, done is closed or the
// group stops; earlier events are still delivered. Breaking out of a loop loses no events, and the next loop continues
// with the next event. Only one loop may run at a time. An unread subscription holds a bounded amount of memory until
// ctx is done or the group stops.
func (h *EventHub) Subscribe(ctx context.Context, done <-chan struct{}) iter.Seq[Event] {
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
			ev, ok, closed := h.next(s)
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

// report emits events and log messages for the differences between two states.
func (l *loop) report(before, after *State) {
	newRestoreObstacle := after.Code == status.CodeRestoreBlocked && before.Reason != after.Reason
	if before.BootstrapBlocked != after.BootstrapBlocked || newRestoreObstacle {
		if after.BootstrapBlocked {
			l.log.Warn("bootstrap blocked", "reason", after.Reason)
		} else {
			l.log.Info("bootstrap unblocked: the obstacles are gone, or the group already exists")
		}
	}
	if before.Leader != after.Leader {
		l.Events.emit(Event{Kind: LeaderChanged, Peer: after.Leader})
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
		reason := l.quorumReason(after, nil).Text
		l.Events.emit(Event{Kind: kind, Reason: reason})
		if after.Online {
			l.log.Info(kind.String(), "index", after.Committed)
		} else {
			l.log.Info(kind.String(), "index", after.Committed, "reason", reason)
		}
	}
	l.reportStalls(before, after)
	l.reportLag(before, after)
	l.reportPolicy(before, after)
	l.reportConflicts(before, after)
	l.warnVolatileVoters(before, after)
	l.warnFewVoters(before, after)
	old := make(map[core.MemberID]core.Member, len(before.Members))
	for _, m := range before.Members {
		old[m.ID] = m
	}
	for _, m := range after.Members {
		was, known := old[m.ID]
		delete(old, m.ID)
		switch {
		case !known:
			l.Events.emit(Event{Kind: MemberJoined, Peer: m.Peer})
			l.log.Log(context.Background(), memberLevel(&m), "member joined", "peer", m.Peer, "voter", m.Voter)
		case m.Voter && !was.Voter:
			l.Events.emit(Event{Kind: MemberPromoted, Peer: m.Peer})
			l.log.Info("member promoted", "peer", m.Peer)
		case !m.Voter && was.Voter:
			l.Events.emit(Event{Kind: MemberDemoted, Peer: m.Peer})
			l.log.Info("member demoted", "peer", m.Peer)
		case m.Reachable != was.Reachable && m.ID != after.Member:
			if m.Reachable {
				l.log.Log(context.Background(), memberLevel(&m), "member reachable again", "peer", m.Peer, "voter", m.Voter)
			} else {
				l.log.Log(context.Background(), memberLevel(&m), "member unreachable", "peer", m.Peer, "voter", m.Voter)
			}
		}
	}
	for _, m := range before.Members {
		if _, gone := old[m.ID]; gone {
			l.Events.emit(Event{Kind: MemberLeft, Peer: m.Peer})
			l.log.Log(context.Background(), memberLevel(&m), "member left", "peer", m.Peer)
		}
	}
}

// memberLevel returns the log level for changes of a member. Observers, such as a CLI command that reads a collection,
// join and leave frequently, so they are logged at debug level.
func memberLevel(m *core.Member) slog.Level {
	if m.Preference == core.Observer {
		return slog.LevelDebug
	}
	return slog.LevelInfo
}

// DivergenceRecord holds the commands that a merge did not reapply unchanged.
type DivergenceRecord struct {
	core.Event
	State *transfer.FinalState // final state of the losing history; nil if Items is complete
}

// Limits on the retained divergence records.
const (
	maxDivergences    = 16 // records kept for the application
	maxDivergedStates = 2  // records that keep their state, which may be large
)

// Divergences holds the most recent divergence records, oldest first. The zero value is ready for use.
type Divergences struct {
	mu     sync.Mutex // guards all following fields
	all    []*DivergenceRecord
	closed bool
}

// add appends a record and evicts the oldest records and states beyond the limits.
func (d *Divergences) add(u *DivergenceRecord) {
	d.mu.Lock()
	var dropped []*DivergenceRecord
	if len(d.all) >= maxDivergences {
		dropped = append(dropped, d.all[0])
		d.all = slices.Delete(d.all, 0, 1)
	}
	d.all = append(d.all, u)
	states := 0
	for _, x := range slices.Backward(d.all) {
		if x.State == nil {
			continue
		}
		states++
		if states > maxDivergedStates || d.closed {
			dropped = append(dropped, x)
		}
	}
	d.mu.Unlock()
	dropStates(dropped)
}

// dropStates releases the states of the records.
func dropStates(all []*DivergenceRecord) {
	for _, u := range all {
		if u.State != nil {
			u.State.Drop()
		}
	}
}

// close releases all states but keeps the commands.
func (d *Divergences) close() {
	d.mu.Lock()
	d.closed = true
	all := slices.Clone(d.all)
	d.mu.Unlock()
	dropStates(all)
}

// List returns all records, oldest first.
func (d *Divergences) List() []*DivergenceRecord {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.all)
}

// stateToKeep returns a FinalState if the events require the state to be captured before the reset, and nil otherwise.
func (l *loop) stateToKeep(events []core.Event) *transfer.FinalState {
	for i := range events {
		if keepsState(&events[i]) {
			return l.snapshots.Final()
		}
	}
	return nil
}

// In-memory members do not vote if other members are durable; see package member. A group that deviates from this rule
// loses its quorum easily, so the following functions log warnings.

// warnVolatileVoters warns about in-memory members that keep a vote although there are durable voters. Both the leader
// and the member itself warn.
func (l *loop) warnVolatileVoters(before, after *State) {
	if len(before.Members) == 0 || !slices.ContainsFunc(after.Members, votesOnDisk) {
		return
	}
	hadDisk := slices.ContainsFunc(before.Members, votesOnDisk)
	for _, m := range after.Members {
		own := m.ID == after.Member
		votesInMemory, mustWarn := m.Voter && !m.Durable, own || after.Leader == l.svc.node.ID()
		if !votesInMemory || !mustWarn {
			continue
		}
		voted := slices.ContainsFunc(before.Members, func(x core.Member) bool { return x.ID == m.ID && x.Voter })
		keepsVoteBesideFirstDisk := !hadDisk && own && l.cfg.Engine.VoteInMemory
		if voted && !keepsVoteBesideFirstDisk {
			continue // already reported, or the member is about to lose its vote
		}
		l.log.Warn("an in-memory member votes alongside durable members: if several such processes exit at once, the group may lose its quorum", "peer", m.Peer)
	}
}

// warnFewVoters warns when only durable members are left to vote and they are too few to tolerate a failure.
func (l *loop) warnFewVoters(before, after *State) {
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
	voters := "only this member votes, because no other member stores the group on disk: while it is down"
	if after.Voters == 2 {
		voters = "only the two members that store the group on disk vote: while one of them is down"
	}
	l.log.Warn(voters+", the group accepts no commands. "+
		"Store the group on disk on other members too, or start them with groups.VoteInMemory()", "in_memory", inMemory)
}

func votesOnDisk(m core.Member) bool { return m.Voter && m.Durable }
