package sim

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// scheduleFault schedules the next fault.
func (s *Scenario) scheduleFault() {
	w := s.World
	w.After(time.Duration(200+w.Rng.IntN(4000))*time.Millisecond, func() {
		if s.stopped {
			return
		}
		s.fault()
		s.scheduleFault()
	})
}

// victim picks a random node, with a bias toward the leader.
func (s *Scenario) victim() *Node {
	w := s.World
	n := w.nodes[w.Rng.IntN(len(w.nodes))]
	if w.Rng.IntN(3) > 0 {
		return n
	}
	for _, o := range w.nodes {
		if o.Alive && o.Status != nil && o.Status.Role == core.RoleLeader {
			return o
		}
	}
	return n
}

func (s *Scenario) fault() {
	w := s.World
	x := s.victim()
	a, b := x.Index, w.Rng.IntN(len(w.nodes))
	switch w.Rng.IntN(19) {
	case 0, 1: // isolate one node
		s.isolate(x)
		if w.LeaseError > 0 && w.Rng.IntN(3) > 0 {
			s.closeBonds(x)
		}
	case 2: // partition into two sides
		for i := range w.nodes {
			for j := range w.nodes {
				if i != j && (i <= a) != (j <= a) {
					w.Block(i, j)
				}
			}
		}
	case 3: // block one link
		if a != b {
			w.Block(a, b)
			w.Block(b, a)
		}
	case 4: // block one direction of a link
		if a != b {
			w.Block(a, b)
		}
	case 5:
		if a != b {
			w.breakBond(x, w.nodes[b], w.Rng.IntN(2) == 0)
		}
	case 6, 7:
		if x.disk != nil {
			s.crashWithDisk(x)
		} else if s.mayCrash(x) {
			s.Stats.Crashes++
			w.Crash(x, w.Rng.IntN(3) == 0)
			w.After(time.Duration(500+w.Rng.IntN(20000))*time.Millisecond, func() { s.restart(x) })
		}
	case 8:
		if x.disk != nil && w.Rng.IntN(2) == 0 {
			s.Stats.Hangs++
			w.HangDisk(x.Index, time.Duration(w.Rng.IntN(15000))*time.Millisecond)
			return
		}
		x.ApplyDelay = time.Duration(w.Rng.IntN(300)) * time.Millisecond
	case 9:
		s.drift(x)
	case 10:
		if d := time.Duration(w.Rng.IntN(4000)) * time.Millisecond; w.LeaseError > 0 {
			x.Suspend(d)
		} else {
			x.Jump(d)
		}
	case 11:
		if d := time.Duration(50+w.Rng.IntN(9000)) * time.Millisecond; w.Rng.IntN(3) == 0 {
			x.Lag(d)
		} else {
			x.Pause(d)
		}
	case 12:
		if x.Alive && !x.Left && x.disk != nil && w.Rng.IntN(2) == 0 {
			s.shutDown(x)
		} else if x.Alive && !x.Left {
			s.Stats.Leaves++
			w.tracef("%v leaves", x)
			x.leaving = true
			x.do(func() { x.eng.Leave(x.clock()) })
			s.stopAfterLeave(x)
		}
	case 13:
		if len(w.nodes) < s.maxNodes {
			s.Stats.Joins++
			s.assignDisk(len(w.nodes))
			w.Start(len(w.nodes), core.Normal, joinOnly)
		}
	case 14:
		s.isolateAfterAck = true
	default:
		w.Heal()
	}
}

// isolate blocks all links of a node.
func (s *Scenario) isolate(n *Node) {
	for i := range s.World.nodes {
		if i != n.Index {
			s.World.Block(n.Index, i)
			s.World.Block(i, n.Index)
		}
	}
}

// onOpDone isolates the leader at the worst moment if that fault is armed: right after it has acknowledged a call,
// before any other node knows of the commit.
func (s *Scenario) onOpDone(o *Op) {
	if s.isolateAfterAck && !s.stopped && o.OK && o.Call != "" && o.Node.Status.Role == core.RoleLeader {
		s.isolateAfterAck = false
		s.World.tracef("ambush")
		s.isolate(o.Node)
		if s.World.LeaseError > 0 {
			s.closeBonds(o.Node)
		}
	}
}

// restart restarts a crashed node, unless it has already been restarted.
func (s *Scenario) restart(n *Node) {
	if w := s.World; w.nodes[n.Index] == n && !n.Alive && !s.frozen {
		w.Start(n.Index, core.Normal, joinOnly)
	}
}

// joinOnly is a number of expected members that is never reached, so the node never bootstraps. An isolated new node
// would otherwise correctly start a second history, and a Scenario tests only one.
const joinOnly = 100

// stopAfterLeave stops a leaving node once the group has removed it or can tolerate its loss.
func (s *Scenario) stopAfterLeave(n *Node) {
	w := s.World
	w.After(200*time.Millisecond, func() {
		if !n.Alive {
			return
		}
		if !n.Left || !s.isRemoved(n) && !s.mayCrash(n) && !s.isReplicated(n) {
			s.stopAfterLeave(n)
			return
		}
		if n.disk != nil && (s.isRemoved(n) || s.mayCrash(n)) {
			s.wipe(n) // a node deletes the log of a group that it has left, but not after an unconfirmed departure
		}
		w.Crash(n, false)
		back := time.Duration(500+w.Rng.IntN(10000)) * time.Millisecond
		if s.stopped {
			back = 0
		}
		w.After(back, func() { s.restart(n) })
	})
}

// isReplicated reports whether the faults have stopped and another node has all of n's data. A group with few voters
// then forks without n, unless it has already done so.
func (s *Scenario) isReplicated(n *Node) bool {
	return s.stopped && slices.ContainsFunc(s.World.nodes, func(o *Node) bool {
		if o == n || !o.Alive || o.Left || o.Status == nil || !o.Status.Online {
			return false
		}
		hasForked := slices.ContainsFunc(o.Status.Ancestry.Parents, func(p wire.Parent) bool { return p.HistoryID == n.Status.HistoryID })
		return hasForked || (s.idle() && o.Status.HistoryID == n.Status.HistoryID)
	})
}

// isRemoved reports whether the node, or a current leader, no longer lists the node as a member.
func (s *Scenario) isRemoved(n *Node) bool {
	if st := n.Status; st != nil && !slices.ContainsFunc(st.Members, func(m core.Member) bool { return m.ID == st.Member }) {
		return true
	}
	for _, o := range s.World.nodes {
		if o == n || !o.Alive || o.Status == nil || o.Status.Role != core.RoleLeader || !o.Status.Online || n.Status == nil ||
			o.Status.HistoryID != n.Status.HistoryID || o.Status.Term < n.Status.Term {
			continue
		}
		if !slices.ContainsFunc(o.Status.Members, func(m core.Member) bool { return m.ID == n.Status.Member }) {
			return true
		}
	}
	return false
}

// mayCrash reports whether the group survives the loss of n's state. Committed entries are on a quorum, so in every
// member's view only a minority of the voters may be lost until the group has replaced them.
func (s *Scenario) mayCrash(n *Node) bool {
	if !n.Alive {
		return false
	}
	for _, o := range s.World.nodes {
		if !o.Alive || o.Status == nil {
			continue
		}
		voters, lost := 0, 0
		for _, m := range o.Status.Members {
			if !m.Voter {
				continue
			}
			voters++
			x := s.World.nodes[int(m.Peer[0])-1]
			if !x.Alive && x.disk == nil || x == n || x.Status == nil || x.Status.Member != m.ID {
				lost++
			}
		}
		if voters > 0 && lost > (voters-1)/2 {
			return false
		}
	}
	return true
}

// schedulePurge makes random members purge their logs or change their shares, until the scenario stops.
func (s *Scenario) schedulePurge() {
	w := s.World
	w.After(time.Duration(w.Rng.Int64N(int64(4*time.Second))), func() {
		if s.stopped {
			return
		}
		if n, share := w.nodes[w.Rng.IntN(len(w.nodes))], w.Rng.Int64N(4); n.Alive && share == 0 {
			n.do(func() { n.eng.Purge(n.clock()) })
		} else if n.Alive {
			n.do(func() { n.eng.SetDisk(n.clock(), core.Disk{LogShare: (share - 1) << 10}) })
		}
		s.schedulePurge()
	})
}
