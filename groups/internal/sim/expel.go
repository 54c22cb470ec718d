package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// expelRetryInterval is the interval at which a removal request is repeated, as in the real driver.
const expelRetryInterval = 250 * time.Millisecond

// scheduleRemovals schedules the next removal requests. A member asks to remove a peer that it cannot reach, which may
// be down, partitioned, or reachable by others. Sometimes several members do so at once, on both sides of a partition,
// or a user removes a member that is reachable.
func (s *Scenario) scheduleRemovals() {
	w := s.World
	w.After(time.Duration(100+w.Rng.IntN(2500))*time.Millisecond, func() {
		if s.stopped {
			return
		}
		requests := 1
		switch w.Rng.IntN(8) {
		case 0, 1:
			requests = 2 + w.Rng.IntN(3)
		case 2:
			s.partition()
			requests = 2 + w.Rng.IntN(3)
		}
		for range requests {
			s.requestRemoval()
		}
		s.scheduleRemovals()
	})
}

// partition splits the nodes into two random sides and closes the bonds between them.
func (s *Scenario) partition() {
	var side []bool
	for range s.World.nodes {
		side = append(side, s.World.Rng.IntN(3) == 0)
	}
	s.World.partition(func(i int) int {
		if side[i] {
			return 1
		}
		return 0
	}, len(side))
}

// requestRemoval makes a random member ask to remove another member.
func (s *Scenario) requestRemoval() {
	w := s.World
	requester, all := w.nodes[w.Rng.IntN(len(w.nodes))], w.Rng.IntN(4) == 0
	if !requester.Alive {
		return
	}
	var targets []*Node
	for _, n := range w.nodes {
		if n != requester && (all || requester.bonds[n.Index] == nil) {
			targets = append(targets, n)
		}
	}
	if len(targets) == 0 {
		return
	}
	target := targets[w.Rng.IntN(len(targets))]
	w.tracef("%v wants n%d taken out", requester, target.Index)
	s.expel(requester, target.Peer, w.now+time.Duration(1+w.Rng.IntN(10))*time.Second)
}

// expel repeats a removal request until the peer is removed, the requester is connected to it, or the deadline passes.
func (s *Scenario) expel(requester *Node, peer id.PeerID, deadline time.Duration) {
	w := s.World
	isMember := func() bool {
		return requester.Status != nil && slices.ContainsFunc(requester.Status.Members, func(m core.Member) bool { return m.Peer == peer })
	}
	wasMember := isMember()
	if wasMember {
		requester.do(func() {
			requester.eng.HandleRequest(requester.clock(), &core.Request{Kind: core.RequestRemove, Peer: peer, Host: func(core.Response) {}})
		})
	}
	w.After(expelRetryInterval, func() {
		switch {
		case s.stopped || !requester.Alive || w.now >= deadline || requester.bonds[int(peer[0])-1] != nil:
		case wasMember && !isMember():
			s.Stats.Expelled++
		default:
			s.expel(requester, peer, deadline)
		}
	})
}

// removalChecker checks that a leader never removes a member that is continuously connected and is not leaving. A
// member whose disk hangs may be removed even though it is connected.
type removalChecker struct {
	members map[*Node][]core.Member
	terms   map[*Node]leadership
}

// leadership records since when a node has been an online leader. Proposals from before that time may have been delayed
// for long.
type leadership struct {
	term   uint64
	online bool
	since  time.Duration
}

// removalGrace is how long leader and member must have been connected for a removal to be a violation. It exceeds the
// time that an earlier proposal can take to commit on fast links.
const removalGrace = 3 * time.Second

func newRemovalChecker() *removalChecker {
	return &removalChecker{members: make(map[*Node][]core.Member), terms: make(map[*Node]leadership)}
}

// check compares a node's members with its previous members.
func (c *removalChecker) check(n *Node) error {
	w, st := n.w, n.Status
	if st == nil {
		return nil
	}
	old := c.members[n]
	c.members[n] = st.Members
	if st.Role != core.RoleLeader {
		return nil
	}
	if t := c.terms[n]; t.term != st.Term || t.online != st.Online {
		c.terms[n] = leadership{st.Term, st.Online, w.now}
	}
	grace := removalGrace
	for i := range w.Distances {
		grace = max(grace, removalGrace+timeouts.GroupChange.For(2*w.delay(n.Index, i)+w.Net.Backlog))
	}
	if n.disk != nil && n.disk.hungRecently(grace) {
		return nil // the disk may have delayed the removal
	}
	if w.now-w.pausedUntil < grace {
		return nil // a paused voter may have delayed the removal
	}
	for _, m := range old {
		x := w.nodes[int(m.Peer[0])-1]
		b := n.bonds[x.Index]
		sameMember := x.Status != nil && x.Status.Member == m.ID && x.Status.HistoryID == st.HistoryID
		stalled := x.disk != nil && x.disk.hungRecently(grace)
		if !st.Online || b == nil || !x.Alive || x.leaving || stalled || !sameMember || w.now-b.since < grace || w.now-c.terms[n].since < grace {
			continue
		}
		if !slices.ContainsFunc(st.Members, func(o core.Member) bool { return o.ID == m.ID }) {
			return fmt.Errorf("%v removed %v, which is connected and not leaving", n, x)
		}
	}
	return nil
}
