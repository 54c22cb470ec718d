package monitor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

var (
	began  = time.Date(2030, 1, 2, 15, 0, 0, 0, time.UTC)
	orders = id.ID{1}
)

func peerID(name string) id.PeerID { return id.PeerID(id.Of(name)) }

// scene is a network in which things happen, as a [Core] gets to see it.
type scene struct {
	core  Core
	at    time.Time
	every time.Duration // each node is asked
	asker id.PeerID
	nodes []*actor
	state *State
	seen  uint64 // latest event that a test has looked at
}

type actor struct {
	status.Node
	silent string // why it does not answer
}

// newScene has nodes with these names, all in a group that the first one leads.
func newScene(names ...string) *scene {
	s := &scene{at: began, every: askEvery}
	for _, name := range names {
		s.nodes = append(s.nodes, &actor{Node: status.Node{ID: peerID(name), Name: name, Started: began.Add(-time.Hour)}})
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

func (s *scene) node(name string) *actor {
	return s.nodes[slices.IndexFunc(s.nodes, func(n *actor) bool { return n.Name == name })]
}

// elect has a node lead the group in a new term.
func (s *scene) elect(name string) {
	for _, n := range s.nodes {
		if n.silent == "" {
			g := &n.Groups[0]
			g.Leader, g.Role, g.Online, g.Reason = peerID(name), "follower", true, ""
			g.Term++
			if n.Name == name {
				g.Role = "leader"
			}
		}
	}
}

// after has the core see the network some time later.
func (s *scene) after(d time.Duration) *State {
	s.at = s.at.Add(d)
	r := Round{Network: id.Of("market"), Name: "market", At: s.at, Asker: s.asker, Every: s.every}
	for _, n := range s.nodes {
		r.Nodes = append(r.Nodes, status.Peer{ID: n.ID, Name: n.Name, Started: n.Started, Problem: n.silent})
		if n.silent == "" {
			answer := n.Node
			answer.Groups = slices.Clone(n.Groups)
			for i := range answer.Groups {
				g := &answer.Groups[i]
				g.Members = slices.Clone(g.Members)
				for j := range g.Members {
					m := &g.Members[j]
					m.Reachable = slices.ContainsFunc(s.nodes, func(n *actor) bool { return n.ID == m.ID && n.silent == "" })
				}
			}
			r.Answers = append(r.Answers, Answer{answer, s.at})
		}
	}
	s.state = s.core.Update(r)
	return s.state
}

// events returns what has happened since the last call, the oldest first.
func (s *scene) events() (out []string) {
	for _, e := range slices.Backward(s.state.Events) {
		if e.N > s.seen {
			s.seen = e.N
			out = append(out, strings.TrimSuffix(fmt.Sprintf("%s: %s; %s", e.Level, e.Text, e.Why), "; "))
		}
	}
	return out
}

func (s *scene) problems() (out []string) {
	for _, p := range s.state.Problems {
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
