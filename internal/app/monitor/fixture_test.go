package monitor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

var (
	testStart = time.Date(2030, 1, 2, 15, 0, 0, 0, time.UTC)
	orders    = id.ID{1}
)

func peerID(name string) id.PeerID { return id.PeerID(id.Of(name)) }

// fixture is a simulated network that feeds an [Analyzer].
type fixture struct {
	analyzer Analyzer
	at       time.Time
	every    time.Duration // the poll interval
	asker    id.PeerID
	nodes    []*testNode
	state    *State
	seen     uint64 // the sequence number of the last event that events has returned
}

type testNode struct {
	status.Node
	problem reason.Reason // why the node does not respond; zero if it responds
}

// newFixture returns a network of the named nodes. All are voters of one group, which the first node leads.
func newFixture(names ...string) *fixture {
	s := &fixture{at: testStart, every: pollInterval}
	for _, name := range names {
		s.nodes = append(s.nodes, &testNode{ID: peerID(name), Name: name, Started: testStart.Add(-time.Hour)})
	}
	for i, n := range s.nodes {
		g := status.Group{ID: orders, Name: "orders", History: "h1", Role: "follower", Online: true, Leader: s.nodes[0].ID, Term: 1, Voters: len(names)}
		if i == 0 {
			g.Role = "leader"
		}
		for _, m := range s.nodes {
			g.Members = append(g.Members, status.Member{ID: m.ID, Name: m.Name, Voter: true, Reachable: true})
		}
		n.Groups = []status.Group{g}
	}
	return s
}

func (f *fixture) node(name string) *testNode {
	return f.nodes[slices.IndexFunc(f.nodes, func(n *testNode) bool { return n.Name == name })]
}

// elect makes the named node the leader of a new term.
func (f *fixture) elect(name string) {
	for _, n := range f.nodes {
		if n.problem.IsZero() {
			g := &n.Groups[0]
			g.Leader, g.Role, g.Online, g.Reason, g.Code = peerID(name), "follower", true, "", ""
			g.Term++
			if n.Name == name {
				g.Role = "leader"
			}
		}
	}
}

// after moves the clock by d and passes a round to the analyzer.
func (f *fixture) after(d time.Duration) *State {
	f.at = f.at.Add(d)
	r := Round{Network: id.Of("market"), Name: "market", At: f.at, Asker: f.asker, Every: f.every}
	for _, n := range f.nodes {
		r.Nodes = append(r.Nodes, status.Peer{ID: n.ID, Name: n.Name, Started: n.Started, Problem: n.problem.Text, ProblemCode: n.problem.Code})
		if n.problem.IsZero() {
			resp := n.Node
			resp.Groups = slices.Clone(n.Groups)
			for i := range resp.Groups {
				g := &resp.Groups[i]
				g.Members = slices.Clone(g.Members)
				for j := range g.Members {
					m := &g.Members[j]
					m.Reachable = slices.ContainsFunc(f.nodes, func(n *testNode) bool { return n.ID == m.ID && n.problem.IsZero() })
				}
			}
			r.Responses = append(r.Responses, Response{resp, f.at})
		}
	}
	f.state = f.analyzer.Update(r)
	return f.state
}

// events returns the events since the previous call, oldest first.
func (f *fixture) events() (out []string) {
	for _, e := range slices.Backward(f.state.Events) {
		if e.N > f.seen {
			f.seen = e.N
			out = append(out, strings.TrimSuffix(fmt.Sprintf("%s: %s; %s", e.Level, e.Text, e.Why), "; "))
		}
	}
	return out
}

func (f *fixture) problems() (out []string) {
	for _, p := range f.state.Problems {
		out = append(out, fmt.Sprintf("%s: %s; %s", p.Level, p.Text, p.Why))
	}
	return out
}

func expect(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s:\n  %s\nwant\n  %s", what, strings.Join(got, "\n  "), strings.Join(want, "\n  "))
	}
}
