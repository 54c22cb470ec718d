package monitor

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// scheduler decides when to poll each node and when to build a state. It performs no I/O and reads no clock. It is
// owned by the watcher's goroutine.
type scheduler struct {
	self     id.PeerID
	unlisted bool        // this node is not in other catalogs, so it must fetch the list of nodes itself
	started  time.Time   // when the watcher started, or last stopped being idle
	own      status.Node // the latest status of this node
	targets  map[id.PeerID]*target
	order    []id.PeerID // the keys of targets, in the order of the catalog
	inFlight int
	every    time.Duration // the poll interval while states are being read
	idle     bool
	tokens   float64 // the requests that the rate limit currently allows

	lastTick       time.Time
	lastRefresh    time.Time // when the local status was last read
	catalogChanged bool      // the catalog has changed since then
	lastSync       time.Time
	lastState      time.Time // when the latest state was built
	dirty          bool      // the latest state lacks some information
	dirtyUrgent    bool      // that information is urgent
}

// target is a node that is polled.
type target struct {
	peer        status.Peer
	response    *Response
	problem     reason.Reason // why the node does not respond
	lastPoll    time.Time     // when it was last polled
	nextPoll    time.Time     // when it is polled next
	urgentUntil time.Time     // it is polled at urgentInterval until this time
	inFlight    bool
	broke       bool // the connection broke during the last request
}

func newScheduler(self id.PeerID, unlisted bool, now time.Time) *scheduler {
	return &scheduler{self: self, unlisted: unlisted, started: now, lastTick: now, targets: make(map[id.PeerID]*target), every: pollInterval}
}

// refresh updates the targets from the status of this node. exited reports whether a peer's process is known to have
// exited.
func (s *scheduler) refresh(now time.Time, own status.Node, exited func(*status.Peer) bool) {
	s.own, s.lastRefresh, s.catalogChanged, s.dirty = own, now, false, true
	before := s.targets
	s.targets, s.order = make(map[id.PeerID]*target, len(own.Peers)), s.order[:0]
	for _, peer := range own.Peers {
		t := before[peer.ID]
		if t == nil {
			t = &target{problem: NotPolled, nextPoll: now}
		}
		t.peer = peer
		if !peer.Lost.IsZero() {
			cause := reason.New(status.CodeUnreachable, "it has been unreachable since "+humanize.Timestamp(peer.Lost))
			if exited(&peer) {
				cause = ProcessExited
			}
			s.dirtyUrgent = s.dirtyUrgent || t.response != nil || t.problem != cause
			t.response, t.problem = nil, cause
		}
		s.targets[peer.ID] = t
		s.order = append(s.order, peer.ID)
	}
	s.dirtyUrgent = s.dirtyUrgent || len(before) > len(s.targets)
	s.every = max(pollInterval, time.Duration(len(s.order))*time.Second/maxRequestRate)
}

// setIdle switches between the normal and the idle poll interval.
func (s *scheduler) setIdle(now time.Time, idle bool) {
	if s.idle && !idle {
		s.started, s.lastState = now, time.Time{}
		for _, t := range s.targets {
			t.nextPoll = s.lastTick
		}
	}
	s.idle = idle
}

// interval returns the interval at which each node is polled.
func (s *scheduler) interval() time.Duration {
	if s.idle {
		return max(s.stateInterval(), time.Duration(len(s.order))*time.Second/idleRequestRate)
	}
	return s.every
}

// tickPeriod returns how often the watcher must consult the scheduler.
func (s *scheduler) tickPeriod(now time.Time) time.Duration {
	urgent := func(peer id.PeerID) bool { return now.Before(s.targets[peer].urgentUntil) || s.targets[peer].broke }
	if !s.idle || s.dirtyUrgent || s.catalogChanged || slices.ContainsFunc(s.order, urgent) {
		return tick
	}
	return min(s.stretched(idleTick), idleInterval) // a longer tick would not reach idleRequestRate
}

// stateInterval returns the time between two states when nothing urgent happens.
func (s *scheduler) stateInterval() time.Duration {
	if s.idle {
		return s.stretched(idleInterval)
	}
	return normalStateInterval
}

// stretched returns a longer interval than d while the watcher is idle and the node has many groups, because a status grows with
// its groups.
func (s *scheduler) stretched(d time.Duration) time.Duration {
	if !s.idle {
		return d
	}
	return d * time.Duration(min(max(len(s.own.Groups)/groupsPerStretch, 1), maxStretch))
}

// refreshDue reports whether the status of this node should be read again.
func (s *scheduler) refreshDue(now time.Time) bool {
	since := now.Sub(s.lastRefresh)
	return since >= s.stateInterval() || s.catalogChanged && since >= s.stretched(minStateInterval)
}

// due returns the nodes to poll now, and marks their requests as in flight.
func (s *scheduler) due(now time.Time) (out []id.PeerID) {
	s.tokens = min(s.tokens+now.Sub(s.lastTick).Seconds()*maxRequestRate, maxRequestRate/10)
	s.lastTick = now
	var late []*target
	for _, peer := range s.order {
		if t := s.targets[peer]; !t.inFlight && !now.Before(t.nextPoll) && t.peer.Lost.IsZero() {
			late = append(late, t)
		}
	}
	slices.SortStableFunc(late, func(a, b *target) int { return cmp.Compare(a.nextPoll.UnixNano(), b.nextPoll.UnixNano()) })
	for _, t := range late {
		if s.tokens < 1 || s.inFlight >= maxInFlight {
			break
		}
		s.tokens--
		s.inFlight++
		t.inFlight, t.lastPoll = true, now
		every := s.interval()
		if now.Before(t.urgentUntil) {
			every = s.stretched(urgentInterval)
		}
		t.nextPoll = now.Add(every)
		out = append(out, t.peer.ID)
	}
	return out
}

// prioritize polls the given nodes sooner and more often, for urgentPeriod.
func (s *scheduler) prioritize(now time.Time, peers []id.PeerID) {
	for _, peer := range peers {
		t := s.targets[peer]
		if t == nil || now.Sub(t.urgentUntil) < urgentPeriod && !now.Before(t.urgentUntil) {
			continue // Its urgent period has just expired.
		}
		if !now.Before(t.urgentUntil) {
			t.urgentUntil = now.Add(urgentPeriod)
		}
		if soon := t.lastPoll.Add(s.stretched(urgentInterval)); soon.Before(t.nextPoll) {
			t.nextPoll = soon
		}
	}
}

// handleResult records the result of a request.
func (s *scheduler) handleResult(r result) {
	s.inFlight--
	t := s.targets[r.peer]
	if t == nil {
		return // The node has left.
	}
	t.inFlight = false
	brokeBefore := t.broke
	t.broke = r.err != nil && link.CodeOf(r.err) == link.CodeUnexpectedClose
	switch {
	case !t.peer.Lost.IsZero(): // The catalog has newer information.
	case t.broke && !brokeBefore && t.response != nil:
		t.nextPoll = r.at.Add(tick) // The next request shows whether the node is still there.
	case r.err == nil:
		if t.response != nil {
			s.dirtyUrgent = s.dirtyUrgent || groupsChanged(t.response.Node.Groups, r.node.Groups)
		} else {
			s.dirtyUrgent = s.dirtyUrgent || t.problem != NotPolled
		}
		t.response, t.problem = &Response{r.node, r.at}, reason.Reason{}
	case link.CodeOf(r.err) == link.CodeOverloaded && t.response != nil:
		// The node is busy with other requests. Keep its previous response.
	default:
		s.dirtyUrgent = s.dirtyUrgent || t.response != nil
		t.response, t.problem = nil, node.StatusFailure(r.err, requestTimeout)
	}
	s.dirty = true
}

// groupsChanged reports whether a node has joined or left a group, or whether a group has changed its leader, gone
// online or offline, or failed.
func groupsChanged(before, now []status.Group) bool {
	if len(before) != len(now) {
		return true
	}
	was := make(map[id.ID]*status.Group, len(before))
	for i := range before {
		was[before[i].ID] = &before[i]
	}
	return slices.ContainsFunc(now, func(g status.Group) bool {
		old := was[g.ID]
		return old == nil || old.Leader != g.Leader || old.Online != g.Online || old.Failed != g.Failed
	})
}

// syncDue reports whether an unlisted node should fetch the list of nodes from a peer. It does so once per state
// interval.
func (s *scheduler) syncDue(now time.Time) bool {
	if !s.unlisted || now.Sub(s.lastSync) < s.stateInterval() {
		return false
	}
	s.lastSync = now
	return true
}

// randomResponder returns a random node that responds.
func (s *scheduler) randomResponder() (id.PeerID, bool) {
	for _, i := range rand.Perm(len(s.order)) {
		if t := s.targets[s.order[i]]; t.response != nil {
			return s.order[i], true
		}
	}
	return id.PeerID{}, false
}

// stateDue reports whether a state should be built now.
func (s *scheduler) stateDue(now time.Time) bool {
	if s.lastState.IsZero() && now.Sub(s.started) < firstStateTimeout && (len(s.order) == 0 || slices.ContainsFunc(s.order, s.pending)) {
		return false
	}
	since := now.Sub(s.lastState)
	return s.dirty && (since >= s.stateInterval() || s.dirtyUrgent && since >= s.stretched(minStateInterval))
}

// pending reports whether the first state lacks a current response of a node.
func (s *scheduler) pending(peer id.PeerID) bool {
	t := s.targets[peer]
	return t.problem == NotPolled || t.response != nil && t.response.At.Before(s.started)
}

// round returns the input for the next state.
func (s *scheduler) round(now time.Time, name string) Round {
	s.lastState, s.dirty, s.dirtyUrgent = now, false, false
	r := Round{
		Network: s.own.Network, Name: name, At: now, Asker: s.self, Every: s.interval(),
		Notes: s.own.Notes, NoteCodes: s.own.NoteCodes,
	}
	if !s.unlisted {
		r.Nodes = append(r.Nodes, status.Peer{
			ID: s.own.ID, Name: s.own.Name, Addrs: s.own.Addrs, Tags: []string{}, Started: s.own.Started, Seen: now,
		})
		r.Responses = append(r.Responses, Response{s.own, s.lastRefresh})
	}
	for _, peer := range s.order {
		t := s.targets[peer]
		n := t.peer
		n.Problem, n.ProblemCode = t.problem.Text, t.problem.Code
		r.Nodes = append(r.Nodes, n)
		if t.response != nil {
			r.Responses = append(r.Responses, *t.response)
		}
	}
	return r
}
