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

// newStoreFixture returns three voters of three groups. The first group is a queue that has been reported for its dead letters.
func newStoreFixture() *fixture {
	f := newFixture("db1", "db2", "db3")
	for _, n := range f.nodes {
		n.HTTP, n.Stores = "http://"+n.Name+":7070/", []status.Store{{Dir: "/data/" + n.Name, FreeBytes: 1}}
		n.Groups[0].VotersExpected = 3
		for i := range byte(2) {
			g := n.Groups[0]
			g.ID, g.Name = id.ID{2 + i}, fmt.Sprint("stock", i)
			n.Groups = append(n.Groups, g)
		}
		n.Groups[0].Collection = status.Collection{Kind: "queue", Name: "new orders", Jobs: status.JobSummary{Failed: 1}}
	}
	f.after(0)
	f.events()
	return f
}

// eachGroup changes all groups on all nodes.
func (f *fixture) eachGroup(change func(*status.Group)) {
	for _, n := range f.nodes {
		for i := range n.Groups {
			change(&n.Groups[i])
		}
	}
}

func (f *fixture) expectHeadlines(t *testing.T, what string, want ...string) {
	t.Helper()
	var got []string
	for _, p := range f.state.Problems {
		got = append(got, fmt.Sprint(p.Text, " for ", f.at.Sub(p.Since)))
	}
	expect(t, what, got, want...)
}

// A voter on disk stays one problem with one age after the catalog has forgotten it.
func TestLongOutageOfVoter(t *testing.T) {
	t.Parallel()
	f := newStoreFixture()
	expect(t, "the advice for dead letters", []string{f.state.Problems[0].Todo},
		`Read their errors with "mosaik queue jobs market 'new orders' --state failed --json". Fix the cause, and then retry or purge them.`)
	lost := f.node("db3")
	lost.problem = ProcessExited
	f.after(time.Minute)
	if todo := f.state.Problems[0].Todo; !strings.Contains(todo, "start a new node") || strings.Contains(todo, "no action") {
		t.Errorf("the advice for a voter is %q", todo)
	}
	f.events()

	f.nodes = f.nodes[:2]
	f.after(5 * time.Minute)
	f.expectHeadlines(t, "after the expiry", "db3 does not respond for 5m0s", "orders has dead letters for 6m0s")
	f.after(time.Minute)
	f.expectHeadlines(t, "later", "db3 does not respond for 6m0s", "orders has dead letters for 7m0s")
	expect(t, "events", f.events(), "info: db3 expired from the catalog; no heartbeats were received")
	if len(f.state.Nodes) != 3 {
		t.Fatalf("the state has %d nodes, want 3", len(f.state.Nodes))
	}
	if n := f.state.Nodes[2]; n.ProblemCode != status.CodeMemberGone || n.HTTP != lost.HTTP || !slices.Equal(n.Stores, []status.Store{{Dir: "/data/db3"}}) {
		t.Errorf("the lost node is %+v", n)
	}

	f.node("db2").problem = ProcessExited
	f.eachGroup(func(g *status.Group) { g.Online, g.Code, g.Reason = false, status.CodeQuorumLost, "no quorum" })
	f.after(time.Minute)
	f.after(8 * time.Second)
	f.expectHeadlines(t, "without a quorum", "there is no quorum without db2 and db3 for 8s", "db3 does not respond for 7m8s", "db2 does not respond for 8s")
}

// A poll to which no member responds does not erase what identifies a lost voter.
func TestLostVoterOutlastsFailedPoll(t *testing.T) {
	t.Parallel()
	f := newStoreFixture()
	lost := f.node("db3")
	f.nodes = f.nodes[:2]
	f.after(time.Hour)
	for _, problem := range []reason.Reason{reason.New(status.CodeUnreachable, "timed out"), {}} {
		f.node("db1").problem, f.node("db2").problem = problem, problem
		f.after(5 * time.Second)
	}
	if n := f.state.Nodes[2]; n.HTTP != lost.HTTP || len(n.Stores) != 1 {
		t.Errorf("the lost node is %+v", n)
	}

	f.eachGroup(func(g *status.Group) { g.Members, g.Voters = g.Members[:2], 2 })
	f.after(time.Hour)
	if n := len(f.analyzer.histories); n != 2 {
		t.Errorf("after the removal of the voter, the analyzer remembers %d nodes, want 2", n)
	}
}

// A voter that its groups have removed is one problem before and after the catalog has forgotten it.
func TestRemovedVoterIsOneProblem(t *testing.T) {
	t.Parallel()
	f := newStoreFixture()
	f.node("db3").problem = ProcessExited
	f.eachGroup(func(g *status.Group) { g.Members, g.Voters = g.Members[:2], 2 })
	f.after(time.Minute)
	f.after(time.Minute)
	f.expectHeadlines(t, "after the removal", "db3 does not respond for 1m0s", "orders has dead letters for 2m0s")
	if why := f.state.Problems[0].Why; !strings.Contains(why, "will stop if one more voter fails") {
		t.Errorf("the reason does not name the risk: %s", why)
	}
	f.nodes = f.nodes[:2]
	f.after(4 * time.Minute)
	f.expectHeadlines(t, "after the expiry", "3 groups have fewer voters than expected: orders, stock0 and stock1 for 5m0s", "orders has dead letters for 6m0s")
}
