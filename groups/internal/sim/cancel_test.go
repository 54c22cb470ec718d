package sim

import (
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A call is committed in a history that its member leaves for a fork, before it hears of that. The fork gives way to the
// first history without having had the call. A caller that then gives up is not told that the call was not applied, and
// the next call does not take its place.
func TestCallOfTwoHistoriesAgo(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	w := New(1, Network{Delay: time.Millisecond})
	w.Tune = func(c *core.Config) { c.AvailabilityFirst = 3 * time.Second }
	r := &rivalRun{w: w, n: 5, logs: make(map[core.HistoryID]map[core.Index]string)}
	for i := range r.n {
		w.Start(i, core.Normal, 1)
	}
	if !w.Until(40*time.Second, func() bool { return w.Whole() && w.nodes[0].Status.Voters == 5 }) {
		t.Fatalf("the group did not form: %v", r.describe())
	}
	var leader *Node
	var few []*Node // that will be cut off
	for _, n := range w.nodes {
		if n.Status.Role == core.RoleLeader {
			leader = n
		} else if len(few) < 2 {
			few = append(few, n)
		}
	}
	cutOff := func(n *Node) bool { return n == few[0] || n == few[1] }
	call := func(n *Node, text string) *Op {
		o := &Op{ID: len(r.history) + 1, Name: "x", Call: text}
		r.history = append(r.history, o)
		w.Submit(n, o, nil)
		return o
	}

	w.Filter = func(from, to *Node, _ wire.Message) bool { return from != leader || !cutOff(to) }
	first := []*Op{call(few[0], "1:w x 1"), call(few[1], "2:w x 2")}
	if !w.Until(time.Second, func() bool { return len(leader.Log) == 2 }) {
		t.Fatal("the leader does not take the calls")
	}
	w.isolate(func(i int) int {
		if cutOff(w.nodes[i]) {
			return 1
		}
		return 0
	}, r.n)

	// The founder of the fork does not get the call of the other one, which follows the fork to the end of its log.
	w.Filter = func(from, to *Node, m wire.Message) bool {
		_, calls := m.(*wire.Forward)
		if hello, is := m.(*wire.Hello); is && to.Status != nil {
			return !slices.ContainsFunc(hello.Gone, func(x wire.Gone) bool { return x.From == to.Status.HistoryID && x.Round == 0 })
		}
		return !calls || !cutOff(from) || !cutOff(to)
	}
	follower := -1
	if !w.Until(30*time.Second, func() bool {
		for i, n := range few {
			for _, x := range n.News {
				if x.Kind == core.EventFollowed {
					follower = i
				}
			}
		}
		return follower >= 0 && few[follower].Status.Online && few[follower].Status.Voters == 2
	}) {
		t.Fatalf("no fork: %v", r.describe())
	}
	w.Heal()
	x := few[follower]
	if !w.Until(30*time.Second, func() bool { return x.News[len(x.News)-1].Kind == core.EventMerged }) {
		t.Fatalf("the fork does not give way: %v", r.describe())
	}
	w.Cancel(first[follower])
	call(x, "3:w x 3")
	if !w.Until(60*time.Second, func() bool { return r.one() }) {
		t.Fatalf("no single history: %v", r.describe())
	}
	if err := r.once(false); err != nil {
		t.Error(err)
	}
}
