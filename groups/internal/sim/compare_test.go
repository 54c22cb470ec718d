package sim

import (
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// All members learn which member has diverged, whichever role it has. Odd seeds also lose and duplicate messages.
func TestPlantedDivergence(t *testing.T) {
	const observer = 4
	for role, has := range map[string]func(*Node) bool{
		"leader":   func(n *Node) bool { return n.Status.Role == core.RoleLeader },
		"follower": func(n *Node) bool { return n.Status.Role == core.RoleFollower },
		"spare":    func(n *Node) bool { return n.Status.Role == core.RoleLearner && n.Index != observer },
		"observer": func(n *Node) bool { return n.Index == observer },
	} {
		t.Run(role, func(t *testing.T) {
			for seed := *first; seed < *first+uint64(*seeds); seed++ {
				cryptotest.SetGlobalRandom(t, seed)
				w := New(seed, Network{Delay: time.Millisecond, Jitter: 5 * time.Millisecond})
				w.Tune = func(c *core.Config) {
					smallLogs(c)
					c.KeepEntries, c.MaxLogEntries = 100, 100 // a snapshot would replace or spread the planted state
				}
				for i := range observer {
					w.Start(i, core.Normal, 3)
				}
				w.Start(observer, core.Observer, 3)
				await(t, w, 20*time.Second, "a group", w.Converged)
				allHave := func(commands uint64, want ...wire.Exception) func() bool {
					return func() bool {
						return !slices.ContainsFunc(w.Nodes(), func(n *Node) bool {
							c := n.Comparison
							return c == nil || c.Commands != commands || c.Agreed != 5 || !slices.Equal(c.Exceptions, want)
						})
					}
				}
				executeCalls(t, w, 0, 5)
				await(t, w, time.Minute, "agreement", allHave(5))

				victim := w.Nodes()[slices.IndexFunc(w.Nodes(), has)]
				victim.Corrupt()
				executeCalls(t, w, 5, 8)
				limit := time.Minute
				if seed%2 == 1 { // The faults end before the second comparison.
					w.Net.Loss, w.Net.Duplicate, limit = 0.1, 0.1, 7*time.Minute
					w.Run(36 * time.Second)
					w.Net.Loss, w.Net.Duplicate = 0, 0
				}
				await(t, w, limit, "the report", allHave(8, wire.Exception{Peer: victim.Peer, Finding: wire.Differs}))
			}
		})
	}
}

// A member without snapshots is sent no message of a comparison, and is reported as not compared.
func TestComparisonWithMemberThatCannotHash(t *testing.T) {
	w := New(1, Network{Delay: time.Millisecond})
	w.Tune = smallLogs
	w.Start(0, core.Normal, 1)
	w.Start(1, core.Normal, 1)
	old := w.Start(2, core.Observer, 1)
	w.Filter = func(from, to *Node, m wire.Message) bool {
		switch m := m.(type) {
		case *wire.Hello:
			if from == old {
				m.Condition &^= wire.ComparesStates
			}
		case *wire.HashRequest, *wire.Comparison:
			if to == old {
				t.Errorf("the member has received a %T", m)
			}
		}
		return true
	}
	await(t, w, 20*time.Second, "a group", w.Converged)
	executeCalls(t, w, 0, 2)
	w.Run(time.Minute)
	want := []wire.Exception{{Peer: old.Peer, Finding: wire.Unsupported}}
	if c := leader(w).Comparison; c == nil || c.Agreed != 0 || !slices.Equal(c.Exceptions, want) {
		t.Errorf("got %+v, want %+v", c, want)
	}
}

// A comparison neither writes to the log nor ends the quiescence of a group.
func TestComparisonKeepsGroupQuiescent(t *testing.T) {
	w := compactedWorld(t, 3)
	if leader(w).Comparison == nil {
		t.Fatal("the new group was not compared before it quiesced")
	}
	executeCalls(t, w, 40, 41)
	w.Run(5 * time.Second)
	l, ticks := leader(w), w.quiescentTicks
	last := l.Status.LogLast
	if l.Comparison.Commands != 40 {
		t.Fatal("the comparison has already run")
	}
	w.Run(time.Minute)
	if awake := 3*int(time.Minute/tick) - (w.quiescentTicks - ticks); l.Comparison.Commands != 41 || awake > 5 || l.Status.LogLast != last {
		t.Errorf("the result is %+v, after %d ticks of engines and %d new entries", l.Comparison, awake, l.Status.LogLast-last)
	}
}
