package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
)

// expelAgain is how often a wish that a peer is taken out is said again, as the driver of a node does it.
const expelAgain = 250 * time.Millisecond

// expelLater plans the next wishes: members want others taken out that they do not see, whether these are down, cut
// off, or only out of sight of the one who asks. Now and then several want several out at once, on either side of a
// partition, or a user removes one that all see.
func (s *Scenario) expelLater() {
	w := s.World
	w.After(time.Duration(100+w.Rng.IntN(2500))*time.Millisecond, func() {
		if s.stopped {
			return
		}
		wishes := 1
		switch w.Rng.IntN(8) {
		case 0, 1:
			wishes = 2 + w.Rng.IntN(3)
		case 2:
			s.part()
			wishes = 2 + w.Rng.IntN(3)
		}
		for range wishes {
			s.wish()
		}
		s.expelLater()
	})
}

// part cuts the machines into two parts, and ends the bonds between them.
func (s *Scenario) part() {
	var side []bool
	for range s.World.nodes {
		side = append(side, s.World.Rng.IntN(3) == 0)
	}
	s.World.isolate(func(i int) int {
		if side[i] {
			return 1
		}
		return 0
	}, len(side))
}

// wish has a member want another one out.
func (s *Scenario) wish() {
	w := s.World
	asker, all := w.nodes[w.Rng.IntN(len(w.nodes))], w.Rng.IntN(4) == 0
	if !asker.Alive {
		return
	}
	var targets []*Node
	for _, n := range w.nodes {
		if n != asker && (all || asker.bonds[n.Index] == nil) {
			targets = append(targets, n)
		}
	}
	if len(targets) == 0 {
		return
	}
	target := targets[w.Rng.IntN(len(targets))]
	w.tracef("%v wants n%d taken out", asker, target.Index)
	s.expel(asker, target.Peer, w.now+time.Duration(1+w.Rng.IntN(10))*time.Second)
}

// expel has a node ask until it sees that the peer is no member any more, or is connected to it, or the time is over.
func (s *Scenario) expel(asker *Node, peer id.PeerID, end time.Duration) {
	w := s.World
	is := func() bool {
		return asker.Status != nil && slices.ContainsFunc(asker.Status.Members, func(m core.Member) bool { return m.Peer == peer })
	}
	was := is()
	if was {
		asker.do(func() {
			asker.eng.HandleRequest(asker.clock(), &core.Request{Kind: core.RequestRemove, Peer: peer, Host: func(core.Response) {}})
		})
	}
	w.After(expelAgain, func() {
		switch {
		case s.stopped || !asker.Alive || w.now >= end || asker.bonds[int(peer[0])-1] != nil:
		case was && !is():
			s.Stats.Expelled++
		default:
			s.expel(asker, peer, end)
		}
	})
}

// spared watches that no leader takes a member out that it has been connected to all the while and that wants to stay. One
// whose disk confirms no writes may go, although it is connected.
type spared struct {
	members map[*Node][]core.Member
	terms   map[*Node]leads
}

// leads is since when a node leads and is online: before that, what it has proposed may wait for long.
type leads struct {
	term   uint64
	online bool
	since  time.Duration
}

// sparedFor is how long leader and member must have been connected before the removal: longer than one that was proposed
// before may take to be agreed on.
const sparedFor = 3 * time.Second

func newSpared() *spared {
	return &spared{members: make(map[*Node][]core.Member), terms: make(map[*Node]leads)}
}

// look compares the members that a node shows with those that it showed last.
func (v *spared) look(n *Node) error {
	w, st := n.w, n.Status
	if st == nil {
		return nil
	}
	old := v.members[n]
	v.members[n] = st.Members
	if st.Role != core.RoleLeader {
		return nil
	}
	if t := v.terms[n]; t.term != st.Term || t.online != st.Online {
		v.terms[n] = leads{st.Term, st.Online, w.now}
	}
	if n.disk != nil && n.disk.hungLately(sparedFor) {
		return nil // a removal may have waited for the disk
	}
	if w.now-w.pausedUntil < sparedFor {
		return nil // or for a voter whose process or engine was paused
	}
	for _, m := range old {
		x := w.nodes[int(m.Peer[0])-1]
		b := n.bonds[x.Index]
		is := x.Status != nil && x.Status.Member == m.ID && x.Status.HistoryID == st.HistoryID
		stalled := x.disk != nil && x.disk.hungLately(sparedFor)
		if !st.Online || b == nil || !x.Alive || x.leaves || stalled || !is || w.now-b.since < sparedFor || w.now-v.terms[n].since < sparedFor {
			continue
		}
		if !slices.ContainsFunc(st.Members, func(o core.Member) bool { return o.ID == m.ID }) {
			return fmt.Errorf("%v has taken out %v, which is there and stays", n, x)
		}
	}
	return nil
}
