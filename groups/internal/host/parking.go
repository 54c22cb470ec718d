package host

import (
	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Visiting thousands of quiescent groups for each tick and each pulse would be most of the work of an idle node. A node
// with more than manyGroups groups therefore parks its quiescent groups: they get no ticks, and the mesh handles their
// pulses; see [bond.Parking]. A group is unparked by any event, by an unexpected pulse, by the silence of a peer, or by a
// timer of its engine. It notices silence and timers up to bond.ParkedTicks-1 ticks late.

// parkLocked parks a quiescent group at the tick number turn, and reports whether that was possible. Only the ticker calls it.
func (s *idleState) parkLocked(turn int) bool {
	x := s.quiescence
	if x.HeartbeatTicks%bond.ParkedTicks != 0 {
		return false
	}
	s.parked, s.parkedAt = true, turn
	for i, b := range s.bonds {
		b.Park(bond.Parking{
			Pulse: wire.Pulse{Member: x.Leader, Term: x.Term}, Sends: x.IsLeader,
			Interval: x.HeartbeatTicks, MaxSilence: x.MaxSilence(), LastHeard: turn - x.Silence(i),
		})
	}
	if ticks, ok := x.Deadline(); ok {
		s.g.svc.ticker.deadlines[s.g] = turn + ticks
	}
	return true
}

// unparkLocked makes a parked group receive ticks and pulses again, and counts the ticks that it has missed.
func (s *idleState) unparkLocked() {
	if !s.parked {
		return
	}
	s.parked = false
	turn := s.g.svc.ticker.add(s.g) // before the bonds are unparked, so that no pulse is skipped
	s.quiescence.Skip(turn-s.parkedAt, func(i int) int { return max(turn-s.bonds[i].Unpark(), 0) })
}

func (s *idleState) unpark() {
	s.g.mu.Lock()
	defer s.g.mu.Unlock()
	s.unparkLocked()
}
