package monitor

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/status"
)

// testScheduler drives a scheduler in simulated time and counts the requests to each node.
type testScheduler struct {
	*scheduler
	now      time.Time
	own      status.Node
	requests map[id.PeerID]int
	fail     map[id.PeerID]error
}

func newTestScheduler(nodes int) *testScheduler {
	a := &testScheduler{now: testStart, requests: make(map[id.PeerID]int), fail: make(map[id.PeerID]error)}
	a.scheduler = newScheduler(peerID("self"), true, testStart)
	for i := range nodes {
		a.own.Peers = append(a.own.Peers, status.Peer{ID: peerID(fmt.Sprint(i)), Name: fmt.Sprint(i)})
	}
	a.refresh(a.now, a.own, func(*status.Peer) bool { return true })
	return a
}

// advance moves the clock until a state is due, but by d at most, and returns the elapsed time. Nodes respond
// immediately.
func (s *testScheduler) advance(d time.Duration) time.Duration {
	for start := s.now; ; {
		s.now = s.now.Add(tick)
		if s.now.Sub(start) > d {
			return d
		}
		if s.refreshDue(s.now) {
			s.refresh(s.now, s.own, func(*status.Peer) bool { return true })
		}
		for _, p := range s.due(s.now) {
			s.requests[p]++
			s.handleResult(result{peer: p, node: status.Node{ID: p}, err: s.fail[p], at: s.now})
		}
		if s.stateDue(s.now) {
			return s.now.Sub(start)
		}
	}
}

// run moves the clock by d and builds each state that is due. It returns the numbers of states and requests.
func (s *testScheduler) run(d time.Duration) (states, requests int) {
	clear(s.requests)
	for end := s.now.Add(d); s.now.Before(end); {
		s.advance(end.Sub(s.now))
		if s.stateDue(s.now) {
			s.round(s.now, "")
			states++
		}
	}
	for _, n := range s.requests {
		requests += n
	}
	return states, requests
}

func TestPollSchedule(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		nodes  int
		rests  bool
		states int // in 30 s
		each   int // requests per node
	}{
		{5, false, 30, 30}, {100, false, 30, 30}, {300, false, 30, 10}, {1000, false, 30, 3}, {5, true, 6, 6}, {60, true, 6, 1},
	} {
		a := newTestScheduler(x.nodes)
		a.setIdle(a.now, x.rests)
		states, requests := a.run(30 * time.Second)
		if requests > 30*maxRequestRate || requests < x.nodes*x.each*9/10 || requests > x.nodes*(x.each+1) {
			t.Errorf("%d nodes were polled %d times in 30 s, want about %d each", x.nodes, requests, x.each)
		}
		if states < x.states || states > x.states+2 {
			t.Errorf("%d nodes: %d states in 30 s, want %d", x.nodes, states, x.states)
		}
	}
}

// The first state of a small network is built as soon as all nodes have responded. In a large network it does not wait
// for all nodes.
func TestFirstState(t *testing.T) {
	t.Parallel()
	if took := newTestScheduler(5).advance(time.Minute); took > 2*tick {
		t.Errorf("5 nodes: the first state was built after %v", took)
	}
	a := newTestScheduler(1000)
	if took := a.advance(time.Minute); took != firstStateTimeout {
		t.Errorf("1000 nodes: the first state was built after %v", took)
	}
	r := a.round(a.now, "")
	if len(r.Nodes) != 1000 || len(r.Responses) < maxRequestRate/2 || r.Nodes[999].ProblemCode != status.CodeNotPolled {
		t.Errorf("the round has %d nodes and %d responses, and the last node has the problem %q", len(r.Nodes), len(r.Responses), r.Nodes[999].Problem)
	}
}

// A lost node is reported immediately, and prioritized nodes are polled more often.
func TestUrgentChangesAreReportedImmediately(t *testing.T) {
	t.Parallel()
	a := newTestScheduler(3)
	a.run(10 * time.Second)
	a.own.Peers[1].Lost = a.now
	a.refresh(a.now, a.own, func(*status.Peer) bool { return true })
	if took := a.advance(time.Minute); took > 2*minStateInterval {
		t.Errorf("the state after the loss of a node was built after %v", took)
	}
	if r := a.round(a.now, ""); len(r.Responses) != 2 || r.Nodes[1].ProblemCode != status.CodeProcessExited {
		t.Errorf("got %d responses, and the lost node has the problem %q", len(r.Responses), r.Nodes[1].Problem)
	}
	first, lost, last := a.own.Peers[0].ID, a.own.Peers[1].ID, a.own.Peers[2].ID
	a.prioritize(a.now, []id.PeerID{first})
	a.run(5 * time.Second)
	if a.requests[first] < 18 || a.requests[first] > 21 || a.requests[lost] != 0 || a.requests[last] != 5 {
		t.Errorf("in 5 s the urgent node was polled %d times, the lost node %d times, and the third node %d times", a.requests[first], a.requests[lost], a.requests[last])
	}
	a.fail[last] = errors.New("mosaik: status of x: it is on fire")
	a.run(2 * time.Second)
	if r := a.round(a.now, ""); r.Nodes[2].Problem == "" || len(r.Responses) != 1 {
		t.Errorf("the failing node has the problem %q, and there are %d responses", r.Nodes[2].Problem, len(r.Responses))
	}
	a.own.Peers[1].Lost = time.Time{}
	a.refresh(a.now, a.own, func(*status.Peer) bool { return false })
	a.run(time.Second)
	if a.requests[lost] == 0 {
		t.Error("a node that has returned is not polled")
	}
}

// One broken connection does not mark a node as unresponsive. The request is retried immediately.
func TestBrokenConnectionIsRetried(t *testing.T) {
	t.Parallel()
	a := newTestScheduler(1)
	a.run(3 * time.Second)
	peer := a.own.Peers[0].ID
	a.fail[peer] = &link.CloseError{Code: link.CodeUnexpectedClose}
	for a.requests[peer] = 0; a.requests[peer] == 0; {
		a.advance(tick)
	}
	if r := a.round(a.now, ""); len(r.Responses) != 1 {
		t.Errorf("after one broken connection: %q", r.Nodes[0].Problem)
	}
	a.advance(4 * tick)
	if r := a.round(a.now, ""); a.requests[peer] != 2 || len(r.Responses) != 0 {
		t.Errorf("after %d broken connections: %d responses", a.requests[peer], len(r.Responses))
	}
}
