package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// configureLater plans the next change of the group's policy, which any member may ask for, and give up soon after.
// Each change has a value that no other one has, so that it can be told where it took effect.
func (s *Scenario) configureLater() {
	w := s.World
	w.After(time.Duration(200+w.Rng.IntN(3000))*time.Millisecond, func() {
		if s.stopped {
			return
		}
		for range 1 + w.Rng.IntN(3)/2 {
			s.configure(w.nodes[w.Rng.IntN(len(w.nodes))])
		}
		s.configureLater()
	})
}

func (s *Scenario) configure(n *Node) {
	w := s.World
	if !n.Alive {
		return
	}
	s.changes++
	mark := time.Hour + time.Duration(s.changes)
	wish := core.PolicyUpdate{Parts: core.PartAvailable, Policy: core.Policy{Available: mark}}
	if w.Rng.IntN(2) == 0 {
		wish.Parts |= core.PartMaxVoters
		wish.Policy.MaxVoters = 1 + w.Rng.IntN(6)
	}
	q := &core.Request{Kind: core.RequestPolicy, Update: wish, Host: func(a core.Response) {
		switch {
		case a.Failure == "":
			s.Stats.Configured++
			if !s.eyes.marks[mark] && n.Alive {
				s.eyes.confirmed = append(s.eyes.confirmed, mark)
			}
		case a.Outcome != core.FailedUnknown:
			s.eyes.refused[mark] = true
		}
	}}
	w.tracef("%v configures %+v", n, wish)
	n.do(func() { n.eng.HandleRequest(n.clock(), q) })
	if w.Rng.IntN(3) == 0 {
		w.After(time.Duration(w.Rng.IntN(1000))*time.Millisecond, func() {
			n.do(func() { n.eng.HandleRequest(n.clock(), &core.Request{Kind: core.RequestCancel, Target: q}) })
		})
	}
}

// policies is what nodes have shown of the policy of their history.
type policies struct {
	at        map[core.HistoryID]map[uint64]core.Policy // by raft index
	marks     map[time.Duration]bool                    // changes that took effect somewhere
	refused   map[time.Duration]bool                    // changes of which it was said that they never will
	confirmed []time.Duration                           // changes of which it was said that they have
}

func newPolicies() policies {
	return policies{at: make(map[core.HistoryID]map[uint64]core.Policy), marks: make(map[time.Duration]bool), refused: make(map[time.Duration]bool)}
}

// look compares the policy that a node shows with what others had at the same place of the log.
func (v *policies) look(n *Node) error {
	st := n.Status
	if st.HistoryID.IsZero() {
		return nil
	}
	v.marks[st.Policy.Available] = true
	log := v.at[st.HistoryID]
	if log == nil {
		log = make(map[uint64]core.Policy)
		v.at[st.HistoryID] = log
	}
	if have, ok := log[st.RaftIndex]; ok && have != st.Policy {
		return fmt.Errorf("%v has the policy %+v at %d, others %+v", n, st.Policy, st.RaftIndex, have)
	}
	log[st.RaftIndex] = st.Policy
	return nil
}

// end compares what was told of changes with what has become of them, and the policies of all nodes with each other.
func (v *policies) end(nodes []*Node) error {
	for mark := range v.refused {
		if v.marks[mark] {
			return fmt.Errorf("change %d was said to have no effect, and had one", mark-time.Hour)
		}
	}
	for _, mark := range v.confirmed {
		if !v.marks[mark] {
			return fmt.Errorf("change %d was said to have an effect, and had none", mark-time.Hour)
		}
	}
	for _, log := range v.at {
		var last core.Policy
		for _, at := range slices.Sorted(maps.Keys(log)) {
			if p := log[at]; p.Revision < last.Revision || p.Revision == last.Revision && p != last && last != (core.Policy{}) {
				return fmt.Errorf("the policy %+v at %d comes after %+v", p, at, last)
			}
			last = log[at]
		}
	}
	for _, n := range nodes {
		if n.Status.Policy != nodes[0].Status.Policy {
			return fmt.Errorf("%v ends with the policy %+v, %v with %+v", n, n.Status.Policy, nodes[0], nodes[0].Status.Policy)
		}
	}
	return nil
}
