package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// schedulePolicyChange schedules the next policy change. A random member requests it and may cancel it soon afterward.
// Each change sets a unique value, its mark, so that the checks can see whether it took effect.
func (s *Scenario) schedulePolicyChange() {
	w := s.World
	w.After(time.Duration(200+w.Rng.IntN(3000))*time.Millisecond, func() {
		if s.stopped {
			return
		}
		for range 1 + w.Rng.IntN(3)/2 {
			s.changePolicy(w.nodes[w.Rng.IntN(len(w.nodes))])
		}
		s.schedulePolicyChange()
	})
}

func (s *Scenario) changePolicy(n *Node) {
	w := s.World
	if !n.Alive {
		return
	}
	s.changes++
	mark := time.Hour + time.Duration(s.changes)
	update := core.PolicyUpdate{Parts: core.PartAvailable, Policy: core.Policy{Available: mark}}
	if w.Rng.IntN(2) == 0 {
		update.Parts |= core.PartMaxVoters
		update.Policy.MaxVoters = 1 + w.Rng.IntN(6)
	}
	q := &core.Request{Kind: core.RequestPolicy, Update: update, Host: func(a core.Response) {
		switch {
		case a.Failure == "":
			s.Stats.Configured++
			if !s.checker.marks[mark] && n.Alive {
				s.checker.confirmed = append(s.checker.confirmed, mark)
			}
		case a.Outcome != core.FailedUnknown:
			s.checker.rejected[mark] = true
		}
	}}
	w.tracef("%v configures %+v", n, update)
	n.do(func() { n.eng.HandleRequest(n.clock(), q) })
	if w.Rng.IntN(3) == 0 {
		w.After(time.Duration(w.Rng.IntN(1000))*time.Millisecond, func() {
			n.do(func() { n.eng.HandleRequest(n.clock(), &core.Request{Kind: core.RequestCancel, Target: q}) })
		})
	}
}

// policyChecker checks the policies that nodes report.
type policyChecker struct {
	at        map[core.HistoryID]map[uint64]core.Policy // by raft index
	marks     map[time.Duration]bool                    // changes that took effect on some node
	rejected  map[time.Duration]bool                    // changes that were reported to have no effect
	confirmed []time.Duration                           // changes that were reported as successful
}

func newPolicyChecker() policyChecker {
	return policyChecker{at: make(map[core.HistoryID]map[uint64]core.Policy), marks: make(map[time.Duration]bool), rejected: make(map[time.Duration]bool)}
}

// checkPolicy compares a node's policy with the policy that other nodes had at the same log index.
func (c *policyChecker) checkPolicy(n *Node) error {
	st := n.Status
	if st.HistoryID.IsZero() {
		return nil
	}
	c.marks[st.Policy.Available] = true
	log := c.at[st.HistoryID]
	if log == nil {
		log = make(map[uint64]core.Policy)
		c.at[st.HistoryID] = log
	}
	if have, ok := log[st.RaftIndex]; ok && have != st.Policy {
		return fmt.Errorf("%v has the policy %+v at %d, others %+v", n, st.Policy, st.RaftIndex, have)
	}
	log[st.RaftIndex] = st.Policy
	return nil
}

// checkFinalPolicies compares the reported results of changes with their effects, and checks that all nodes have the
// same policy.
func (c *policyChecker) checkFinalPolicies(nodes []*Node) error {
	for mark := range c.rejected {
		if c.marks[mark] {
			return fmt.Errorf("change %d was reported as failed but took effect", mark-time.Hour)
		}
	}
	for _, mark := range c.confirmed {
		if !c.marks[mark] {
			return fmt.Errorf("change %d was reported as successful but had no effect", mark-time.Hour)
		}
	}
	for _, log := range c.at {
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
			return fmt.Errorf("%v has the final policy %+v, but %v has %+v", n, n.Status.Policy, nodes[0], nodes[0].Status.Policy)
		}
	}
	return nil
}
