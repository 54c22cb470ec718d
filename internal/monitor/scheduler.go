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
	"github.com/mosaik-go/mosaik/status"
)

// poll decides when to ask which node, and when to make a state of what is known. It is pure, and for one goroutine.
type poll struct {
	self     id.PeerID
	unlisted bool // this node is not one of the network, and learns only from those that it asks which there are
	began    time.Time
	own      status.Node // the latest of this node
	targets  map[id.PeerID]*target
	order    []id.PeerID // of targets, as they are listed
	asking   int
	every    time.Duration // each node is asked, while states are read
	resting  bool
	allowed  float64 // questions that may be asked now

	ticked   time.Time
	looked   time.Time // at the own catalog
	relook   bool      // it has changed
	compared time.Time
	made     time.Time // the latest state
	news     bool      // something is known that it does not have
	hurry    bool      // that is urgent
}

// target is another node.
type target struct {
	peer    status.Peer
	answer  *Answer
	problem string    // why it does not answer
	asked   time.Time // last
	next    time.Time // when to ask it
	hot     time.Time // it is asked more often until then
	asking  bool
	broke   bool // the connection did, with the latest question
}

func newPoll(self id.PeerID, unlisted bool, now time.Time) *poll {
	return &poll{self: self, unlisted: unlisted, began: now, ticked: now, targets: make(map[id.PeerID]*target), every: askEvery}
}

// look takes in what this node knows by itself.
func (p *poll) look(now time.Time, own status.Node, gone func(*status.Peer) bool) {
	p.own, p.looked, p.relook, p.news = own, now, false, true
	before := p.targets
	p.targets, p.order = make(map[id.PeerID]*target, len(own.Peers)), p.order[:0]
	for _, peer := range own.Peers {
		t := before[peer.ID]
		if t == nil {
			t = &target{problem: NotAsked, next: now}
		}
		t.peer = peer
		if !peer.Lost.IsZero() {
			why := "it cannot be reached since " + humanize.Moment(peer.Lost)
			if gone(&peer) {
				why = ProcessEnded
			}
			p.hurry = p.hurry || t.answer != nil || t.problem != why
			t.answer, t.problem = nil, why
		}
		p.targets[peer.ID] = t
		p.order = append(p.order, peer.ID)
	}
	p.hurry = p.hurry || len(before) > len(p.targets)
	p.every = max(askEvery, time.Duration(len(p.order))*time.Second/askMost)
}

// rest has nodes asked less often, or as usual again.
func (p *poll) rest(resting bool) {
	if p.resting && !resting {
		for _, t := range p.targets {
			t.next = p.ticked
		}
	}
	p.resting = resting
}

// interval returns how often each node is asked.
func (p *poll) interval() time.Duration { return max(p.every, p.pause()) }

// pause returns the time between two states when nothing urgent happens.
func (p *poll) pause() time.Duration {
	if p.resting {
		return restEvery
	}
	return stateEvery
}

// lookDue reports whether to take in again what this node knows by itself.
func (p *poll) lookDue(now time.Time) bool {
	since := now.Sub(p.looked)
	return since >= p.pause() || p.relook && since >= stateUrgent
}

// due returns the nodes to ask now.
func (p *poll) due(now time.Time) (out []id.PeerID) {
	p.allowed = min(p.allowed+now.Sub(p.ticked).Seconds()*askMost, askMost/10)
	p.ticked = now
	var late []*target
	for _, peer := range p.order {
		if t := p.targets[peer]; !t.asking && !now.Before(t.next) && t.peer.Lost.IsZero() {
			late = append(late, t)
		}
	}
	slices.SortStableFunc(late, func(a, b *target) int { return cmp.Compare(a.next.UnixNano(), b.next.UnixNano()) })
	for _, t := range late {
		if p.allowed < 1 || p.asking >= askAtOnce {
			break
		}
		p.allowed--
		p.asking++
		t.asking, t.asked = true, now
		every := p.interval()
		if now.Before(t.hot) {
			every = askUrgent
		}
		t.next = now.Add(every)
		out = append(out, t.peer.ID)
	}
	return out
}

// urgent has some nodes asked sooner and more often.
func (p *poll) urgent(now time.Time, peers []id.PeerID) {
	for _, peer := range peers {
		t := p.targets[peer]
		if t == nil || now.Sub(t.hot) < urgentFor && !now.Before(t.hot) {
			continue // it was, for long enough
		}
		if !now.Before(t.hot) {
			t.hot = now.Add(urgentFor)
		}
		if soon := t.asked.Add(askUrgent); soon.Before(t.next) {
			t.next = soon
		}
	}
}

// answered takes in what became of a question.
func (p *poll) answered(r result) {
	p.asking--
	t := p.targets[r.peer]
	if t == nil {
		return // it has left
	}
	t.asking = false
	again := t.broke
	t.broke = r.err != nil && link.CodeOf(r.err) == link.CodeUnexpectedClose
	switch {
	case !t.peer.Lost.IsZero(): // which is newer
	case t.broke && !again && t.answer != nil:
		t.next = r.at.Add(tick) // the next question tells what has become of it
	case r.err == nil:
		if t.answer != nil {
			p.hurry = p.hurry || moved(t.answer.Node.Groups, r.node.Groups)
		} else {
			p.hurry = p.hurry || t.problem != NotAsked
		}
		t.answer, t.problem = &Answer{r.node, r.at}, ""
	case link.CodeOf(r.err) == link.CodeOverloaded && t.answer != nil:
		// It answers others, and this node with the next question.
	default:
		p.hurry = p.hurry || t.answer != nil
		t.answer, t.problem = nil, node.StatusFailure(r.err, askTimeout).Text
	}
	p.news = true
}

// moved reports whether a group has another leader, or has gone online or offline.
func moved(before, now []status.Group) bool {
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

// compareDue reports whether to learn from another node which nodes there are. The next time is as far off as the next state.
func (p *poll) compareDue(now time.Time) bool {
	if !p.unlisted || now.Sub(p.compared) < p.pause() {
		return false
	}
	p.compared = now
	return true
}

// any returns one of the nodes that answer.
func (p *poll) any() (id.PeerID, bool) {
	for _, i := range rand.Perm(len(p.order)) {
		if t := p.targets[p.order[i]]; t.answer != nil {
			return p.order[i], true
		}
	}
	return id.PeerID{}, false
}

// stateDue reports whether to make a state now.
func (p *poll) stateDue(now time.Time) bool {
	if p.made.IsZero() && now.Sub(p.began) < firstWithin && (len(p.order) == 0 || slices.ContainsFunc(p.order, p.pending)) {
		return false
	}
	since := now.Sub(p.made)
	return p.news && (since >= p.pause() || p.hurry && since >= stateUrgent)
}

func (p *poll) pending(peer id.PeerID) bool { return p.targets[peer].problem == NotAsked }

// round returns what is known.
func (p *poll) round(now time.Time, name string) Round {
	p.made, p.news, p.hurry = now, false, false
	r := Round{Network: p.own.Network, Name: name, At: now, Asker: p.self, Notes: p.own.Notes, Every: p.interval()}
	if !p.unlisted {
		r.Nodes = append(r.Nodes, status.Peer{
			ID: p.own.ID, Name: p.own.Name, Addrs: p.own.Addrs, Tags: []string{}, Started: p.own.Started, Seen: now,
		})
		r.Answers = append(r.Answers, Answer{p.own, p.looked})
	}
	for _, peer := range p.order {
		t := p.targets[peer]
		n := t.peer
		n.Problem = t.problem
		r.Nodes = append(r.Nodes, n)
		if t.answer != nil {
			r.Answers = append(r.Answers, *t.answer)
		}
	}
	return r
}
