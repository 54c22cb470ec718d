package monitor

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/status"
)

// asked is a poll with as many other nodes, and how often each was asked.
type asked struct {
	*poll
	now   time.Time
	own   status.Node
	times map[id.PeerID]int
	fail  map[id.PeerID]error
}

func newAsked(nodes int) *asked {
	a := &asked{now: began, times: make(map[id.PeerID]int), fail: make(map[id.PeerID]error)}
	a.poll = newPoll(peerID("self"), true, began)
	for i := range nodes {
		a.own.Peers = append(a.own.Peers, status.Peer{ID: peerID(fmt.Sprint(i)), Name: fmt.Sprint(i)})
	}
	a.look(a.now, a.own, func(*status.Peer) bool { return true })
	return a
}

// pass lets time pass. Nodes answer at once. It returns after how long a state was due, or the whole time.
func (a *asked) pass(d time.Duration) time.Duration {
	for begin := a.now; ; {
		if a.now = a.now.Add(tick); a.now.Sub(begin) > d {
			return d
		}
		if a.lookDue(a.now) {
			a.look(a.now, a.own, func(*status.Peer) bool { return true })
		}
		for _, p := range a.due(a.now) {
			a.times[p]++
			a.answered(result{peer: p, node: status.Node{ID: p}, err: a.fail[p], at: a.now})
		}
		if a.stateDue(a.now) {
			return a.now.Sub(begin)
		}
	}
}

// run lets time pass, with states whenever they are due, and returns how many there were and how many questions.
func (a *asked) run(d time.Duration) (states, questions int) {
	clear(a.times)
	for end := a.now.Add(d); a.now.Before(end); {
		if a.pass(end.Sub(a.now)); a.stateDue(a.now) {
			a.round(a.now, "")
			states++
		}
	}
	for _, n := range a.times {
		questions += n
	}
	return states, questions
}

func TestPollSchedule(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		nodes  int
		rests  bool
		states int // in 30 s
		each   int // questions to a node
	}{
		{5, false, 30, 30}, {100, false, 30, 30}, {300, false, 30, 10}, {1000, false, 30, 3}, {5, true, 6, 6},
	} {
		a := newAsked(x.nodes)
		a.rest(x.rests)
		states, questions := a.run(30 * time.Second)
		if questions > 30*askMost || questions < x.nodes*x.each*9/10 || questions > x.nodes*(x.each+1) {
			t.Errorf("%d nodes were asked %d times in 30 s, want about %d each", x.nodes, questions, x.each)
		}
		if states < x.states || states > x.states+2 {
			t.Errorf("%d nodes: %d states in 30 s, want %d", x.nodes, states, x.states)
		}
	}
}

// The first state of a small network comes as soon as all have answered, and that of a large one does not wait for all.
func TestFirstState(t *testing.T) {
	t.Parallel()
	if took := newAsked(5).pass(time.Minute); took > 2*tick {
		t.Errorf("5 nodes: the first state is there after %v", took)
	}
	a := newAsked(1000)
	if took := a.pass(time.Minute); took != firstWithin {
		t.Errorf("1000 nodes: the first state is there after %v", took)
	}
	r := a.round(a.now, "")
	if len(r.Nodes) != 1000 || len(r.Answers) < askMost/2 || r.Nodes[999].Problem != NotAsked {
		t.Errorf("it has %d nodes, %d answers, and says of the last: %q", len(r.Nodes), len(r.Answers), r.Nodes[999].Problem)
	}
}

// What changes who leads, or who is there, is shown at once.
func TestUrgent(t *testing.T) {
	t.Parallel()
	a := newAsked(3)
	a.run(10 * time.Second)
	a.own.Peers[1].Lost = a.now
	a.look(a.now, a.own, func(*status.Peer) bool { return true })
	if took := a.pass(time.Minute); took > 2*stateUrgent {
		t.Errorf("a state after the loss of a node takes %v", took)
	}
	if r := a.round(a.now, ""); len(r.Answers) != 2 || r.Nodes[1].Problem != ProcessEnded {
		t.Errorf("%d answers, and the lost node: %q", len(r.Answers), r.Nodes[1].Problem)
	}
	first, lost, last := a.own.Peers[0].ID, a.own.Peers[1].ID, a.own.Peers[2].ID
	a.urgent(a.now, []id.PeerID{first})
	if a.run(5 * time.Second); a.times[first] < 18 || a.times[first] > 21 || a.times[lost] != 0 || a.times[last] != 5 {
		t.Errorf("in 5 s the urgent node was asked %d times, the lost one %d times, the other one %d times", a.times[first], a.times[lost], a.times[last])
	}
	a.fail[last] = errors.New("mosaik: status of x: it is on fire")
	a.run(2 * time.Second)
	if r := a.round(a.now, ""); r.Nodes[2].Problem == "" || len(r.Answers) != 1 {
		t.Errorf("a node that fails: %q, %d answers", r.Nodes[2].Problem, len(r.Answers))
	}
	a.own.Peers[1].Lost = time.Time{}
	a.look(a.now, a.own, func(*status.Peer) bool { return false })
	if a.run(time.Second); a.times[lost] == 0 {
		t.Error("a node that is back is not asked")
	}
}

// A connection that breaks says nothing about the node yet: it is asked again at once.
func TestBrokenConnection(t *testing.T) {
	t.Parallel()
	a := newAsked(1)
	a.run(3 * time.Second)
	peer := a.own.Peers[0].ID
	a.fail[peer] = &link.CloseError{Code: link.CodeUnexpectedClose}
	for a.times[peer] = 0; a.times[peer] == 0; {
		a.pass(tick)
	}
	if r := a.round(a.now, ""); len(r.Answers) != 1 {
		t.Errorf("after one broken connection: %q", r.Nodes[0].Problem)
	}
	a.pass(4 * tick)
	if r := a.round(a.now, ""); a.times[peer] != 2 || len(r.Answers) != 0 {
		t.Errorf("after %d broken connections: %d answers", a.times[peer], len(r.Answers))
	}
}
