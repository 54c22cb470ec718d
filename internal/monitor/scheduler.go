package monitor

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/reason"
	"github.com/mosaik-go/mosaik/status"
)

// scheduler decides when to poll each node and when to build a state. It performs no I/O and reads no clock. It is
// owned by the watcher's goroutine.
type scheduler struct {
	self     id.PeerID
	unlisted bool // this node is not in other catalogs, so it must fetch the list of nodes itself
	started  time.Time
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
func (p *scheduler) refresh(now time.Time, own status.Node, exited func(*status.Peer) bool) {
	p.own, p.lastRefresh, p.catalogChanged, p.dirty = own, now, false, true
	before := p.targets
	p.targets, p.order = make(map[id.PeerID]*target, len(own.Peers)), p.order[:0]
	for _, peer := range own.Peers {
		t := before[peer.ID]
		if t == nil {
			t = &target{problem: NotPolled, nextPoll: now}
		}
		t.peer = peer
		if !peer.Lost.IsZero() {
			why := reason.New(status.CodeUnreachable, "it has been unreachable since "+humanize.Timestamp(peer.Lost))
			if exited(&peer) {
				why = ProcessExited
			}
			p.dirtyUrgent = p.dirtyUrgent || t.response != nil || t.problem != why
			t.response, t.problem = nil, why
		}
		p.targets[peer.ID] = t
		p.order = append(p.order, peer.ID)
	}
	p.dirtyUrgent = p.dirtyUrgent || len(before) > len(p.targets)
	p.every = max(pollInterval, time.Duration(len(p.order))*time.Second/maxRequestRate)
}

// setIdle switches between the normal and the idle poll interval.
func (p *scheduler) setIdle(idle bool) {
	if p.idle && !idle {
		for _, t := range p.targets {
			t.nextPoll = p.lastTick
		}
	}
	p.idle = idle
}

// interval returns the interval at which each node is polled.
func (p *scheduler) interval() time.Duration { return max(p.every, p.stateInterval()) }

// stateInterval returns the time between two states when nothing urgent happens.
func (p *scheduler) stateInterval() time.Duration {
	if p.idle {
		return idleInterval
	}
	return normalStateInterval
}

// refreshDue reports whether the status of this node should be read again.
func (p *scheduler) refreshDue(now time.Time) bool {
	since := now.Sub(p.lastRefresh)
	return since >= p.stateInterval() || p.catalogChanged && since >= minStateInterval
}

// due returns the nodes to poll now, and marks their requests as in flight.
func (p *scheduler) due(now time.Time) (out []id.PeerID) {
	p.tokens = min(p.tokens+now.Sub(p.lastTick).Seconds()*maxRequestRate, maxRequestRate/10)
	p.lastTick = now
	var late []*target
	for _, peer := range p.order {
		if t := p.targets[peer]; !t.inFlight && !now.Before(t.nextPoll) && t.peer.Lost.IsZero() {
			late = append(late, t)
		}
	}
	slices.SortStableFunc(late, func(a, b *target) int { return cmp.Compare(a.nextPoll.UnixNano(), b.nextPoll.UnixNano()) })
	for _, t := range late {
		if p.tokens < 1 || p.inFlight >= maxInFlight {
			break
		}
		p.tokens--
		p.inFlight++
		t.inFlight, t.lastPoll = true, now
		every := p.interval()
		if now.Before(t.urgentUntil) {
			every = urgentInterval
		}
		t.nextPoll = now.Add(every)
		out = append(out, t.peer.ID)
	}
	return out
}

// prioritize polls the given nodes sooner and more often, for urgentPeriod.
func (p *scheduler) prioritize(now time.Time, peers []id.PeerID) {
	for _, peer := range peers {
		t := p.targets[peer]
		if t == nil || now.Sub(t.urgentUntil) < urgentPeriod && !now.Before(t.urgentUntil) {
			continue // Its urgent period has just expired.
		}
		if !now.Before(t.urgentUntil) {
			t.urgentUntil = now.Add(urgentPeriod)
		}
		if soon := t.lastPoll.Add(urgentInterval); soon.Before(t.nextPoll) {
			t.nextPoll = soon
		}
	}
}

// handleResult records the result of a request.
func (p *scheduler) handleResult(r result) {
	p.inFlight--
	t := p.targets[r.peer]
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
			p.dirtyUrgent = p.dirtyUrgent || groupsChanged(t.response.Node.Groups, r.node.Groups)
		} else {
			p.dirtyUrgent = p.dirtyUrgent || t.problem != NotPolled
		}
		t.response, t.problem = &Response{r.node, r.at}, reason.Reason{}
	case link.CodeOf(r.err) == link.CodeOverloaded && t.response != nil:
		// The node is busy with other requests. Keep its previous response.
	default:
		p.dirtyUrgent = p.dirtyUrgent || t.response != nil
		t.response, t.problem = nil, node.StatusFailure(r.err, requestTimeout)
	}
	p.dirty = true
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
func (p *scheduler) syncDue(now time.Time) bool {
	if !p.unlisted || now.Sub(p.lastSync) < p.stateInterval() {
		return false
	}
	p.lastSync = now
	return true
}

// randomResponder returns a random node that responds.
func (p *scheduler) randomResponder() (id.PeerID, bool) {
	for _, i := range rand.Perm(len(p.order)) {
		if t := p.targets[p.order[i]]; t.response != nil {
			return p.order[i], true
		}
	}
	return id.PeerID{}, false
}

// stateDue reports whether a state should be built now.
func (p *scheduler) stateDue(now time.Time) bool {
	if p.lastState.IsZero() && now.Sub(p.started) < firstStateTimeout && (len(p.order) == 0 || slices.ContainsFunc(p.order, p.pending)) {
		return false
	}
	since := now.Sub(p.lastState)
	return p.dirty && (since >= p.stateInterval() || p.dirtyUrgent && since >= minStateInterval)
}

func (p *scheduler) pending(peer id.PeerID) bool { return p.targets[peer].problem == NotPolled }

// round returns the input for the next state.
func (p *scheduler) round(now time.Time, name string) Round {
	p.lastState, p.dirty, p.dirtyUrgent = now, false, false
	r := Round{
		Network: p.own.Network, Name: name, At: now, Asker: p.self, Every: p.interval(),
		Notes: p.own.Notes, NoteCodes: p.own.NoteCodes,
	}
	if !p.unlisted {
		r.Nodes = append(r.Nodes, status.Peer{
			ID: p.own.ID, Name: p.own.Name, Addrs: p.own.Addrs, Tags: []string{}, Started: p.own.Started, Seen: now,
		})
		r.Responses = append(r.Responses, Response{p.own, p.lastRefresh})
	}
	for _, peer := range p.order {
		t := p.targets[peer]
		n := t.peer
		n.Problem, n.ProblemCode = t.problem.Text, t.problem.Code
		r.Nodes = append(r.Nodes, n)
		if t.response != nil {
			r.Responses = append(r.Responses, *t.response)
		}
	}
	return r
}
