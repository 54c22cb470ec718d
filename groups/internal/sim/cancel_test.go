package sim

import (
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A call is committed, but the caller's member moves to a fork before it learns of the commit. The fork never receives
// the call and later merges back into the first history. If the caller then cancels, the call must not be reported as
// not applied, and the next call must not reuse its sequence number.
func TestCancelAfterForkAndMerge(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	w := New(1, Network{Delay: time.Millisecond})
	w.Tune = func(c *core.Config) { c.AvailabilityFirst = 3 * time.Second }
	r := &splitRun{w: w, n: 5, logs: make(map[core.HistoryID]map[core.Index]string)}
	for i := range r.n {
		w.Start(i, core.Normal, 1)
	}
	if !w.Until(40*time.Second, func() bool { return w.Converged() && w.nodes[0].Status.Voters == 5 }) {
		t.Fatalf("the group did not form: %v", r.describe())
	}
	var leader *Node
	var minority []*Node // the nodes that will be partitioned away
	for _, n := range w.nodes {
		if n.Status.Role == core.RoleLeader {
			leader = n
		} else if len(minority) < 2 {
			minority = append(minority, n)
		}
	}
	inMinority := func(n *Node) bool { return n == minority[0] || n == minority[1] }
	call := func(n *Node, text string) *Op {
		o := &Op{ID: len(r.history) + 1, Register: "x", Call: text}
		r.history = append(r.history, o)
		w.Submit(n, o, nil)
		return o
	}

	w.Filter = func(from, to *Node, _ wire.Message) bool { return from != leader || !inMinority(to) }
	first := []*Op{call(minority[0], "1:w x 1"), call(minority[1], "2:w x 2")}
	if !w.Until(time.Second, func() bool { return len(leader.Log) == 2 }) {
		t.Fatal("the leader did not accept the calls")
	}
	w.partition(func(i int) int {
		if inMinority(w.nodes[i]) {
			return 1
		}
		return 0
	}, r.n)

	// The member that forks does not receive the other member's call. That member follows the fork to the end of its
	// log.
	w.Filter = func(from, to *Node, m wire.Message) bool {
		_, calls := m.(*wire.Forward)
		if hello, ok := m.(*wire.Hello); ok && to.Status != nil {
			return !slices.ContainsFunc(hello.Gone, func(x wire.Gone) bool { return x.From == to.Status.HistoryID && x.Round == 0 })
		}
		return !calls || !inMinority(from) || !inMinority(to)
	}
	follower := -1
	if !w.Until(30*time.Second, func() bool {
		for i, n := range minority {
			for _, x := range n.Events {
				if x.Kind == core.EventFollowed {
					follower = i
				}
			}
		}
		return follower >= 0 && minority[follower].Status.Online && minority[follower].Status.Voters == 2
	}) {
		t.Fatalf("no fork: %v", r.describe())
	}
	w.Heal()
	x := minority[follower]
	if !w.Until(30*time.Second, func() bool { return x.Events[len(x.Events)-1].Kind == core.EventMerged }) {
		t.Fatalf("the fork did not merge: %v", r.describe())
	}
	w.Cancel(first[follower])
	call(x, "3:w x 3")
	if !w.Until(60*time.Second, func() bool { return r.converged() }) {
		t.Fatalf("the histories did not merge: %v", r.describe())
	}
	if err := r.checkExactlyOnce(false); err != nil {
		t.Error(err)
	}
}
