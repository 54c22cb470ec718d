package sim

import "time"

// leaseClock returns the clock that measures leases. Unlike the engine's clock, it advances while the host is
// suspended.
func (n *Node) leaseClock() time.Duration {
	if n.w.Bugs.StoppedClock {
		return n.clock()
	}
	return n.clock() + n.suspended
}

// Suspend is like Pause, but the engine's clock stops too.
func (n *Node) Suspend(d time.Duration) {
	if n.paused || !n.Alive {
		return
	}
	at := n.clock()
	n.endSuspend = func() {
		missed := n.clock() - at
		n.base, n.suspended = n.base-missed, n.suspended+missed
	}
	n.Pause(d)
}

// otherLeaseHolder returns another leader of the same history that holds a valid lease, or nil. It ignores later terms: a
// candidate with a slow disk can win a term that has already ended, and then commits nothing.
func (n *Node) otherLeaseHolder() *Node {
	for _, o := range n.w.nodes {
		if o != n && o.Alive && !o.paused && o.leaseClock() < o.lease.Until && o.Status.HistoryID == n.Status.HistoryID &&
			o.Status.Term <= n.Status.Term {
			return o
		}
	}
	return nil
}

// drift changes the rate of a node's clock. With leases, the rate is either exact or at the edge of the configured
// error bound, unless Bugs.WrongClocks is set.
func (s *Scenario) drift(n *Node) {
	w := s.World
	if w.LeaseError == 0 {
		n.SetRate(0.8 + 0.4*w.Rng.Float64())
		return
	}
	limit := 0.48 * w.LeaseError.Seconds() / 0.5 // two clocks together stay within the bound during a 0.5 s lease
	if s.Bugs.WrongClocks {
		limit = 0.6
	}
	n.SetRate(1 + limit*float64(w.Rng.IntN(3)-1))
}

// closeBonds closes the connections of an isolated node, so that the other members notice immediately and elect a new
// leader as early as they can.
func (s *Scenario) closeBonds(n *Node) {
	for _, o := range s.World.nodes {
		if o != n {
			s.World.breakBond(n, o, true)
		}
	}
}
